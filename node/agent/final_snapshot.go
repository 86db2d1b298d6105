package agent

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const reasonUndeployed = "after it was undeployed"

// leftoverPatience is how long a final snapshot waits for programs that were undeployed while this node was down, and that may still write.
const leftoverPatience = time.Minute

// startupPatience is how long it waits for an agent that has just started to begin stopping them. Until then their data does not count as stopped.
const startupPatience = 10 * time.Second

var errDataInUse = &api.Error{Code: api.CodeConflict, Message: "a deployment is changing the service at the moment", Hint: "Try again when the deployment has ended; see isonomia status."}

// TakeFinalSnapshot saves the files of an undeployed component for a backup, unless a snapshot already has every write. It gives way to a deployment
// that needs the files again.
func (g *Garbage) TakeFinalSnapshot(ctx context.Context, component string) error {
	defer g.deleting.Lock(component)() // so that no instance starts on the files during the snapshot
	defer g.instances.replication.Exclude(component)()
	s, err := g.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	if _, isSaved := snapshots.CompleteSnapshot(s, component); isSaved {
		return nil
	}
	if s.Custody.At(component).Node != g.cfg.Node || !s.IsDataUnused(component) {
		return errDataInUse
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		wait.While(ctx, g.cfg.Replica.Watch, func() bool { return g.cfg.Replica.State().IsDataUnused(component) })
		cancel(errDataInUse)
	})
	if err := g.snapshotUnusedData(ctx, s, component); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

func (g *Garbage) snapshotUnusedData(ctx context.Context, s *state.State, component string) error {
	var t data.Target
	var err error
	wait.Retry(ctx, startupPatience, lastSnapshotRetryPause, func() bool {
		t, err = g.quietUnusedData(ctx, s, component)
		return !errors.Is(err, errDataNotFound)
	})
	if err != nil {
		return err
	}
	d, err := g.cfg.States.DumpUnhurried(ctx, s, t)
	if err != nil {
		return err
	}
	d.Snapshot.Why, d.Snapshot.Incidental = reasonUndeployed, true
	_, _, err = g.catalogue.Add(ctx, d.Snapshot, false)
	return err
}

// quietUnusedData returns the files of an undeployed component, once they are whole and nothing writes to them.
func (g *Garbage) quietUnusedData(ctx context.Context, s *state.State, component string) (t data.Target, err error) {
	if !wait.Retry(ctx, leftoverPatience, lastSnapshotRetryPause, func() bool { return !g.isStoppingLeftovers() }) {
		return t, errDataInUse
	}
	system, _, _ := state.SplitCustodyKey(component)
	if err := g.instances.registerMirroredDataForGC(s, system); err != nil {
		return t, err
	}
	if t, err = g.findStoppedData(ctx, component, s.Custody.At(component).Carrier); err != nil {
		return t, err
	}
	if g.instances.isMirrorUnavailable(t.Spec) {
		return t, errMirrorUnavailable
	}
	if _, err := t.Stage.RestoringIn(ownerEpochForRestoreMarker(s, state.Instance{InstanceSpec: t.Spec})); !errors.Is(err, fs.ErrNotExist) {
		return t, errors.New("a restore of the data was interrupted: deploy the service again, which finishes it")
	}
	return t, t.Module.Stop(ctx, t.Instance) // after a power cut the module may still count the instance as running
}

// isStoppingLeftovers reports whether this node is working on an instance that State no longer has.
func (g *Garbage) isStoppingLeftovers() bool {
	s := g.cfg.Replica.State()
	return slices.ContainsFunc(g.instances.own.busyKeys(), func(key string) bool {
		return strings.HasPrefix(key, state.InstanceKey(g.cfg.Node, "")) && !s.Instances.Has(key)
	})
}
