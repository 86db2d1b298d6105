package runner

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
)

// namespaceInitHelperName names the helper that is PID 1 in the namespace of OwnProcesses. The command cannot be PID 1, which ignores Ctrl-C.
const namespaceInitHelperName = "init"

// OwnProcesses creates a PID namespace, and a copy of the calling thread's mounts whose /proc shows only that namespace. It returns the pid of a
// process in both, or 0 if this machine allows no namespaces. All processes in the namespace are killed by end, and when the agent dies. Wait for the
// children that you have started there before you call end.
func OwnProcesses() (pid int, end func(), err error) {
	if !confine.CanView() || !CanIsolate() {
		return 0, func() {}, nil
	}
	first := exec.Command("/proc/self/exe", namespaceInitHelperName)
	first.Args[0] = Self
	first.Env = []string{"GOMAXPROCS=1"}
	first.Dir = "/"
	first.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNS}
	complaints := &tail{}
	first.Stderr = complaints
	if _, err := first.StdinPipe(); err != nil {
		return 0, nil, err
	}
	ready, err := first.StdoutPipe()
	if err != nil {
		return 0, nil, err
	}
	if err := first.Start(); err != nil {
		return 0, nil, fmt.Errorf("make a process namespace for the command: %w", err)
	}
	end = func() {
		_ = first.Process.Kill()
		_ = first.Wait()
	}
	if _, err := ready.Read(make([]byte, 1)); err != nil {
		end()
		return 0, nil, fmt.Errorf("make a process namespace for the command: %w", failure(first, complaints, err))
	}
	return first.Process.Pid, end, nil
}

func init() { Work(namespaceInitHelperName, runNamespaceInit) }

// runNamespaceInit mounts /proc, writes a line, and lives until its stdin is closed.
func runNamespaceInit([]string) error {
	if os.Getpid() != 1 {
		return errors.New("only the agent starts this program, in a new process namespace")
	}
	signal.Ignore(syscall.SIGCHLD) // with SIGCHLD ignored, the kernel reaps orphaned processes
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return fmt.Errorf("isolate the command's mounts: %w", err)
	}
	err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
	if err != nil && !errors.Is(err, unix.EPERM) { // some containers forbid mounting /proc, and services there lack it too
		return fmt.Errorf("mount /proc: %w", err)
	}
	if _, err := os.Stdout.WriteString("\n"); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}
