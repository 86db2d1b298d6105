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

type backgroundTaskKey struct{}

// InChore returns a context whose programs run in the cgroups of the background task c.
func InChore(ctx context.Context, c *confine.Chore) context.Context {
	return context.WithValue(ctx, backgroundTaskKey{}, c)
}

// ChoreOf returns the background task that InChore stored in ctx, or nil.
func ChoreOf(ctx context.Context) *confine.Chore {
	c, _ := ctx.Value(backgroundTaskKey{}).(*confine.Chore)
	return c
}

// CPU and I/O priorities of background work. They avoid the idle class, in which a busy machine would never finish the work.
const (
	backgroundNice       = 10
	backgroundIOPriority = 2<<13 | 7 // ioprio_set(2): best effort, lowest level
	ioprioWhoProcess     = 1
)

// lowerPriorityIfBackground lowers the priority of the calling thread, and so of its children, if ctx asks for that.
func lowerPriorityIfBackground(ctx context.Context) {
	if ctx.Value(backgroundKey{}) != nil {
		_ = unix.Setpriority(unix.PRIO_PROCESS, 0, backgroundNice)
		_, _, _ = unix.Syscall(unix.SYS_IOPRIO_SET, ioprioWhoProcess, 0, backgroundIOPriority)
	}
}
