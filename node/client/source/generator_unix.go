//go:build unix

package source

import (
	"io/fs"
	"os/exec"
	"syscall"
)

func isProgram(info fs.FileInfo) bool { return info.Mode().Perm()&0o111 != 0 }

func killChildrenToo(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
