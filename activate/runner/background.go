package runner

import (
	"context"

	"golang.org/x/sys/unix"
)

type backgroundKey struct{}

// InBackground returns a context whose programs yield the processor and the disk to services.
func InBackground(ctx context.Context) context.Context {
	return context.WithValue(ctx, backgroundKey{}, true)
}

// Neither is the idle class, in which a busy machine would never finish the work.
const (
	backgroundNice = 10
	backgroundIO   = 2<<13 | 7 // ioprio_set(2): best effort, lowest level
	ioWhoProcess   = 1
)

// applyPriority lowers the priority of the calling thread, and so of its children, if ctx asks for that.
func applyPriority(ctx context.Context) {
	if ctx.Value(backgroundKey{}) != nil {
		_ = unix.Setpriority(unix.PRIO_PROCESS, 0, backgroundNice)
		_, _, _ = unix.Syscall(unix.SYS_IOPRIO_SET, ioWhoProcess, 0, backgroundIO)
	}
}
