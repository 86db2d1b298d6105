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
	roomPoll   = 500 * time.Millisecond
	retryRoom  = 10 * time.Second
	growWithin = time.Minute
)

// Room describes the file system of a mirror.
type Room struct {
	Used, Free int64
	Cramped    string // why it does not grow, although it should
}

// keepRoom grows a mounted disk before it is full, and closes one whose file system has shut itself down. Its repair mounts it again.
func (x *mirror) keepRoom(ctx context.Context) {
	var attempts growthAttempts
	for filled := int64(0); ctx.Err() == nil; wait.For(ctx, roomPoll) {
		if !x.serves.Load() {
			continue
		}
		status := x.statusOf(x.system)
		if status.Held {
			continue
		}
		if status.Size != filled && x.finishGrowth(ctx) == nil {
			filled = status.Size
		}
		used, free, err := x.disk.Usage()
		if errors.Is(err, syscall.EIO) && x.serves.Load() {
			_ = x.Abandon(ctx, x.system, "the mirror's file system has failed") // each look tries
		}
		if err != nil {
			continue
		}
		growth := plan.MirrorGrowth(x.cfg.Cluster.State(), x.component, used, free)
		room := Room{Used: used, Free: free, Cramped: attempts.try(ctx, x, growth)}
		x.room.Store(&room)
	}
}

// growthAttempts remembers a growth that has failed, so that it is not tried again at once.
type growthAttempts struct {
	reason     budget.GrowthReason
	retryAfter time.Time
	complaint  string
}

// try grows the mirror, and returns what its owner must hear if that fails.
func (a *growthAttempts) try(ctx context.Context, x *mirror, growth budget.Growth) (complaint string) {
	if growth.Reason == a.reason && time.Now().Before(a.retryAfter) {
		return a.complaint
	}
	*a = growthAttempts{reason: growth.Reason}
	isInSync := linkOf(x.statusOf(x.system)) == reconcile.LinkInSync
	var err error
	switch {
	case growth.Reason == budget.ForData:
		err = x.grow(ctx, budget.MirrorStep, growth.Wanted)
	case growth.Reason != budget.NoGrowth && isInSync: // so the replica is known to have the room too
		err = x.grow(ctx, growth.Wanted, growth.Wanted)
	}
	if err == nil {
		return ""
	}
	a.retryAfter = time.Now().Add(retryRoom)
	switch growth.Reason {
	case budget.ForData:
		a.complaint = err.Error()
	case budget.ForSetting:
		a.complaint = "mirror_free requires more free space, but " + err.Error()
	case budget.NoGrowth, budget.ForSpare:
	}
	return a.complaint
}

// finishGrowth does what a crash may have cut off.
func (x *mirror) finishGrowth(ctx context.Context) error {
	defer x.Exclude(x.component)()
	ctx, cancel := context.WithTimeout(ctx, growWithin)
	defer cancel()
	return x.disk.Grow(ctx)
}

// MakeRoom grows a system's mounted mirror until it has room for so many more bytes, beside what its programs may need.
func (m *Manager) MakeRoom(ctx context.Context, system string, bytes int64) error {
	x := m.mirror(state.MirrorKey(system))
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

// grow adds the wanted bytes, or as many of them as both nodes have.
func (x *mirror) grow(ctx context.Context, least, wanted int64) (err error) {
	defer x.Exclude(x.component)()
	ctx, cancel := context.WithTimeout(ctx, growWithin)
	defer cancel()
	was := x.statusOf(x.system).Size
	for more := max(wanted, least); ; more = max(more/2, least) {
		size := (was + more + budget.MirrorStep - 1) / budget.MirrorStep * budget.MirrorStep
		if err = x.reserveOnBoth(ctx, size); err == nil || more == least {
			break
		}
	}
	if err != nil {
		return err
	}
	if err := x.disk.Grow(ctx); err != nil {
		return err
	}
	x.emit(api.EventReplica, x.component, "the mirrored disk has grown from %s to %s", units.Bytes(was), units.Bytes(x.statusOf(x.system).Size))
	return nil
}

func (x *mirror) reserveOnBoth(ctx context.Context, size int64) error {
	own, err := x.look()
	if err != nil {
		return err
	}
	if err := x.admit(size); err != nil {
		return err
	}
	switch {
	case own.Link == reconcile.LinkInSync:
		_, err = x.ask(ctx, own.Partner, offerTimeout, Question{Kind: askReserve, Component: x.component, Size: size})
	case reconcile.WritesAlone(x.cfg.Cluster.State(), x.component, x.cfg.Node):
		err = x.disk.Disconnect(ctx) // DRBD does not grow during a resynchronisation; the next offer has the new size
	default:
		err = errors.New("the mirror's replica is not in sync")
	}
	if err != nil {
		return err
	}
	return x.disk.Reserve(ctx, size)
}

func (x *mirror) reserve(ctx context.Context, size int64) error {
	if err := x.admit(size); err != nil {
		return err
	}
	return x.disk.Reserve(ctx, size)
}
