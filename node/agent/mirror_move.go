package agent

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/node/internal/parsed"
)

// A state goes onto a mirror, or off it, as it goes to another node: through the store, with warm copies while it is in use.

// changesDisk reports whether r's data have yet to move onto a mirror or off it.
func changesDisk(s *state.State, r state.InstanceSpec) bool {
	held, exists := s.Custody.Get(r.CustodyKey())
	return exists && r.HasSnapshots() && r.OnMirror() != state.IsMirror(held.Carrier)
}

// prepareMirror makes a new disk, or waits until this node has the data of one. A state that enters it needs it for its warm copy.
func (a *Agent) prepareMirror(ctx context.Context, s *state.State, r state.Instance) error {
	if enters := r.OnMirror() && changesDisk(s, r.InstanceSpec); !enters && !r.IsMirror() {
		return nil
	}
	var bytes int64
	if !s.Custody.Has(state.MirrorKey(r.System)) {
		bytes = a.instances.enteringBytes(ctx, s, r.System)
		g, _ := s.Generation(r.System, s.Systems.At(r.System).Generation)
		isAsked := g.Kind == state.KindDeploy || g.Kind == state.KindRollback // a repair goes on with one copy
		if why := plan.NoRoomForPartner(parsed.Model, s, r.System, budget.MirrorSizeWith(bytes, s.PolicyOf(state.MirrorKey(r.System)).MirrorFree)); isAsked && why != "" {
			return stays{fmt.Errorf("no second node has enough disk space for the mirror (%s): see isonomia df", why)}
		}
	}
	err := a.Replication.PrepareMirror(ctx, r.System, bytes)
	if disk.IsFull(err) {
		return stays{err}
	}
	return err
}

// enteringBytes returns the size of the states that a system's new mirror gets.
func (i *instances) enteringBytes(ctx context.Context, s *state.State, system string) (bytes int64) {
	for r := range s.SystemRefs(system) {
		held, exists := s.Custody.Get(r.CustodyKey())
		if !exists || !r.OnMirror() || r.Obsolete {
			continue
		}
		if snap, loads := s.SnapshotByID(r.CustodyKey(), cmp.Or(held.Wanted, held.Snapshot)); loads {
			bytes += i.cfg.States.Room(ctx, snap)
		} else if held.Node == i.cfg.Node {
			bytes += disk.Used(ctx, i.dir.state(system, r.Service))
		} else {
			newest, _ := s.NewestSnapshot(r.CustodyKey(), nil)
			bytes += newest.Size
		}
	}
	return bytes
}

// localCopy is the warm copy between two disks of this node that is under way.
type localCopy struct {
	turn     sync.Mutex // one at a time, for its progress is measured at the disk
	progress atomic.Pointer[func() api.Transfer]
}

// LocalCopies returns the progress of a state that moves onto a mirror or off it.
func (a *Agent) LocalCopies() []api.Transfer {
	if progress := a.localCopy.progress.Load(); progress != nil {
		return []api.Transfer{(*progress)()}
	}
	return nil
}

// beginHalf measures one half of a copy by how the disk at dir fills. The first half goes into the store, and the second out of it.
func (c *localCopy) beginHalf(whole api.Transfer, dir string) {
	before, _ := disk.SpaceAt(dir) // without it there is only no progress
	progress := func() api.Transfer {
		now, _ := disk.SpaceAt(dir)
		grown := now.Size - now.Free - (before.Size - before.Free)
		seen := whole
		seen.Done += min(max(grown, 0), whole.Total) / 2
		return seen
	}
	c.progress.Store(&progress)
}

// warmHere is warmOnce for a state that is in use on this node.
func (a *Agent) warmHere(ctx context.Context, s *state.State, to data.Target) (fresh uint64, err error) {
	r := to.Spec
	old, active := reconcile.ActiveOn(s, a.cfg.Node, r.System, r.Service, r.Container)
	if !active || s.Custody.At(r.CustodyKey()).Wanted != "" {
		return 0, nil
	}
	a.localCopy.turn.Lock()
	defer a.localCopy.turn.Unlock()
	defer a.localCopy.progress.Store(nil)
	defer a.cfg.States.Hold()() // a snapshot meanwhile would give the copy up

	whole := api.Transfer{Kind: api.TransferSnapshot, Of: r.CustodyKey(), Total: disk.Used(ctx, a.instances.dir.stateOf(old.InstanceSpec))}
	a.localCopy.beginHalf(whole, a.cfg.Dir)
	d, err := a.instances.dump(ctx, s, old, data.Running)
	if err != nil || a.instances.isOutOfReach(r) {
		return d.Fresh, err
	}
	whole.Done = whole.Total / 2
	a.localCopy.beginHalf(whole, filepath.Dir(to.Instance.StateDir))
	if !to.Stage.HasWarmCopy() { // the store may have had it all, but writing it takes long enough for another round
		d.Fresh = uint64(whole.Total)
	}
	d.Snapshot.Size = a.cfg.States.Room(ctx, d.Snapshot)
	return d.Fresh, a.cfg.States.WarmFor(ctx, s, d.Snapshot, to)
}
