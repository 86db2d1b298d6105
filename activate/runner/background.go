package runner

import (
	"context"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
)

type backgroundKey struct{}

// InBackground returns a context whose programs yield the processor and the disk to services.
func InBackground(ctx context.Context) context.Context {
	return context.WithValue(ctx, backgroundKey{}, true)
}

type choreKey struct{}

// InChore returns a context whose programs run in the control groups of a chore.
func InChore(ctx context.Context, c *confine.Chore) context.Context {
	return context.WithValue(ctx, choreKey{}, c)
}

// ChoreOf returns the chore of InChore, or nil.
func ChoreOf(ctx context.Context) *confine.Chore {
	c, _ := ctx.Value(choreKey{}).(*confine.Chore)
	return c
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
