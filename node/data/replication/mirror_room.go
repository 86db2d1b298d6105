package replication

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	freeSpacePollInterval = 500 * time.Millisecond
	growRetryDelay        = 10 * time.Second
	growTimeout           = time.Minute
)

// Room is the used and free space of a mirror's file system.
type Room struct {
	Used, Free int64
	Cramped    string // why the mirror cannot grow although it should
}

// monitorFreeSpace grows a mounted mirror before it is full. It also closes a disk whose file system has failed; the instance's repair remounts it.
func (x *mirror) monitorFreeSpace(ctx context.Context) {
	var attempts mirrorGrowthBackoff
	for filled := int64(0); ctx.Err() == nil; wait.For(ctx, freeSpacePollInterval) {
		if !x.usable.Load() {
			continue
		}
		status := x.diskStatus(x.system)
		if status.Held {
			continue
		}
		if status.Size != filled && x.finishInterruptedGrowth(ctx) == nil {
			filled = status.Size
		}
		used, free, err := x.disk.Usage()
		if errors.Is(err, syscall.EIO) && x.usable.Load() {
			_ = x.Abandon(ctx, x.system, "the mirror's file system has failed") // a failed Abandon is retried at the next poll
		}
		if err != nil {
			continue
		}
		growth := plan.MirrorGrowth(x.cfg.Cluster.State(), x.component, used, free)
		room := Room{Used: used, Free: free, Cramped: attempts.tryGrow(ctx, x, growth)}
		x.room.Store(&room)
	}
}

// mirrorGrowthBackoff remembers a failed attempt to grow a mirror, so that it is not repeated immediately.
type mirrorGrowthBackoff struct {
	reason     budget.GrowthReason
	retryAfter time.Time
	complaint  string
}

// tryGrow grows the mirror. If that fails, it returns the message to show to the user.
func (a *mirrorGrowthBackoff) tryGrow(ctx context.Context, x *mirror, growth budget.Growth) (complaint string) {
	if growth.Reason == a.reason && time.Now().Before(a.retryAfter) {
		return a.complaint
	}
	*a = mirrorGrowthBackoff{reason: growth.Reason}
	isInSync := linkStateOf(x.diskStatus(x.system)) == reconcile.LinkInSync
	var err error
	switch {
	case growth.Reason == budget.ForData:
		err = x.grow(ctx, budget.MirrorStep, growth.Wanted)
	case growth.Reason != budget.NoGrowth && isInSync: // the replica can confirm that it has the disk space too only while it is in sync
		err = x.grow(ctx, growth.Wanted, growth.Wanted)
	}
	if err == nil {
		return ""
	}
	a.retryAfter = time.Now().Add(growRetryDelay)
	switch growth.Reason {
	case budget.ForData:
		a.complaint = err.Error()
	case budget.ForSetting:
		a.complaint = "mirror_free requires more free space, but " + err.Error()
	case budget.NoGrowth, budget.ForSpare:
	}
	return a.complaint
}

// finishInterruptedGrowth grows the file system to the size of its device, in case a crash interrupted an earlier growth.
func (x *mirror) finishInterruptedGrowth(ctx context.Context) error {
	defer x.Exclude(x.component)()
	ctx, cancel := context.WithTimeout(ctx, growTimeout)
	defer cancel()
	return x.disk.Grow(ctx)
}

// MakeRoom grows a system's mounted mirror until the given bytes fit on it, in addition to the free space that its services need.
func (m *Manager) MakeRoom(ctx context.Context, system string, bytes int64) error {
	x := m.mirrorFor(state.MirrorKey(system))
	used, free, err := x.disk.Usage()
	lacking := bytes + budget.MirrorRoom(0) - free
	if err != nil || lacking <= 0 {
		return err
	}
	if err := x.grow(ctx, lacking, budget.MirrorSize(used+bytes)-used-free); err != nil && bytes > free {
		return fmt.Errorf("%w: %w", err, syscall.ENOSPC)
	}
	return nil
}

// grow enlarges the mirror by wanted bytes. If either node lacks that much space, it tries smaller amounts, down to least.
func (x *mirror) grow(ctx context.Context, least, wanted int64) (err error) {
	defer x.Exclude(x.component)()
	ctx, cancel := context.WithTimeout(ctx, growTimeout)
	defer cancel()
	was := x.diskStatus(x.system).Size
	for more := max(wanted, least); ; more = max(more/2, least) {
		size := (was + more + budget.MirrorStep - 1) / budget.MirrorStep * budget.MirrorStep
		if err = x.reserveSpaceOnBothNodes(ctx, size); err == nil || more == least {
			break
		}
	}
	if err != nil {
		return err
	}
	if err := x.disk.Grow(ctx); err != nil {
		return err
	}
	x.emitEvent(api.EventReplica, x.component, "the mirrored disk has grown from %s to %s", units.Bytes(was), units.Bytes(x.diskStatus(x.system).Size))
	return nil
}

func (x *mirror) reserveSpaceOnBothNodes(ctx context.Context, size int64) error {
	own, err := x.observeCopy()
	if err != nil {
		return err
	}
	if err := x.checkDiskBudget(size); err != nil {
		return err
	}
	switch {
	case own.Link == reconcile.LinkInSync:
		_, err = x.ask(ctx, own.Partner, connectionParamsTimeout, Question{Kind: askReserveSpace, Component: x.component, Size: size})
	case reconcile.WritesAlone(x.cfg.Cluster.State(), x.component, x.cfg.Node):
		err = x.disk.Disconnect(ctx) // DRBD cannot grow during a resynchronisation; the replica learns the new size when it reconnects
	default:
		err = errors.New("the mirror's replica is not in sync")
	}
	if err != nil {
		return err
	}
	return x.disk.Reserve(ctx, size)
}

func (x *mirror) reserveDiskSpace(ctx context.Context, size int64) error {
	if err := x.checkDiskBudget(size); err != nil {
		return err
	}
	return x.disk.Reserve(ctx, size)
}
