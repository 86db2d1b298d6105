package confine

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// TryGroup makes a cgroup v2 where a keeper would, forks into it, calls use, and removes it. Unlike Open, it moves no
// process and enables no controller.
func TryGroup(use func(group *os.File)) error {
	own, err := Of("self")
	if err != nil {
		return err
	}
	parent, err := findParentCgroup(own)
	if err != nil {
		return err
	}
	root, err := os.MkdirTemp(parent.dir, prefix+"try")
	if err != nil {
		return err
	}
	defer rmdir(root)
	return (&Tree{Root: root}).try(func(group *os.File) error {
		// Some kernels let a container mount its group only if it may enter all directories down to it.
		if err := errors.Join(os.Chmod(root, 0o755), group.Chmod(0o755)); err != nil {
			return err
		}
		attr := &syscall.ProcAttr{Sys: &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(group.Fd())}}
		if _, err := syscall.ForkExec("/nonexistent/program", []string{"try"}, attr); !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("fork into a cgroup: %w", err)
		}
		use(group)
		return nil
	})
}
