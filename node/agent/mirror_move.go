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
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

// A service's data moves onto or off a mirror as it moves to another node: through snapshots, with advance copies while the service runs.

// mustMoveOntoOrOffMirror reports whether r's data still has to move onto a mirrored disk, or off it.
func mustMoveOntoOrOffMirror(s *state.State, r state.InstanceSpec) bool {
	held, exists := s.Custody.Get(r.CustodyKey())
	return exists && r.HasSnapshots() && r.OnMirror() != state.IsMirror(held.Carrier)
}

// prepareMirror creates a new mirrored disk, or waits until this node has a copy of the existing one. Data that moves onto the mirror needs the disk
// for its warm copy.
func (a *Agent) prepareMirror(ctx context.Context, s *state.State, r state.Instance) error {
	if enters := r.OnMirror() && mustMoveOntoOrOffMirror(s, r.InstanceSpec); !enters && !r.IsMirror() {
		return nil
	}
	var bytes int64
	if !s.Custody.Has(state.MirrorKey(r.System)) {
		bytes = a.instances.initialMirrorBytes(ctx, s, r.System)
		g, _ := s.Generation(r.System, s.Systems.At(r.System).Generation)
		isAsked := g.Kind == state.KindDeploy || g.Kind == state.KindRollback // an automatic repair continues even with only one copy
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

func (i *instances) initialMirrorBytes(ctx context.Context, s *state.State, system string) (bytes int64) {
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

// localMirrorCopyProgress tracks the running advance copy of live data between a mirror and this node's own disk.
type localMirrorCopyProgress struct {
	mu       sync.Mutex // allows one copy at a time, because progress is measured by the disk's usage
	progress atomic.Pointer[func() api.Transfer]
}

// LocalCopies returns the progress of data that is moving onto a mirror or off it.
func (a *Agent) LocalCopies() []api.Transfer {
	if progress := a.localCopy.progress.Load(); progress != nil {
		return []api.Transfer{(*progress)()}
	}
	return nil
}

// beginMeasuringCopyPhase starts measuring one half of a copy by the growing usage of the disk at dir. The first half writes the snapshot store; the second reads
// it.
func (c *localMirrorCopyProgress) beginMeasuringCopyPhase(whole api.Transfer, dir string) {
	before, _ := disk.SpaceAt(dir) // a failure only makes the progress display wrong
	progress := func() api.Transfer {
		now, _ := disk.SpaceAt(dir)
		grown := now.Size - now.Free - (before.Size - before.Free)
		seen := whole
		seen.Done += min(max(grown, 0), whole.Total) / 2
		return seen
	}
	c.progress.Store(&progress)
}

// preCopyLiveDataOnSameNode makes one advance (warm) copy of data that a running service uses on this same node, as warmOnce does between nodes.
func (a *Agent) preCopyLiveDataOnSameNode(ctx context.Context, s *state.State, to data.Target) (fresh uint64, err error) {
	r := to.Spec
	old, active := reconcile.ActiveOn(s, a.cfg.Node, r.System, r.Service, r.Container)
	if !active || s.Custody.At(r.CustodyKey()).Wanted != "" {
		return 0, nil
	}
	a.localCopy.mu.Lock()
	defer a.localCopy.mu.Unlock()
	defer a.localCopy.progress.Store(nil)
	defer a.cfg.States.Hold()() // otherwise a concurrent snapshot would release the advance copy of the live data

	whole := api.Transfer{Kind: api.TransferSnapshot, Of: r.CustodyKey(), Total: disk.Used(ctx, a.instances.dir.serviceDataDir(old.InstanceSpec))}
	a.localCopy.beginMeasuringCopyPhase(whole, a.cfg.Dir)
	d, err := a.instances.dump(ctx, s, old, data.Running)
	if err != nil || a.instances.isMirrorUnavailable(r) {
		return d.Fresh, err
	}
	whole.Done = whole.Total / 2
	a.localCopy.beginMeasuringCopyPhase(whole, filepath.Dir(to.Instance.StateDir))
	if !to.Stage.HasWarmCopy() { // even if the snapshot store had all the data, writing it out takes long enough to justify another round of copying
		d.Fresh = uint64(whole.Total)
	}
	d.Snapshot.Size = a.cfg.States.Room(ctx, d.Snapshot)
	return d.Fresh, a.cfg.States.WarmFor(ctx, s, d.Snapshot, to)
}
