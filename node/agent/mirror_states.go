package agent

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/disk"
)

// Marks stay on their node, and a mirror does not. So they count only while it stays mounted, and the disk says which states it has.

// forgetMirrored removes the marks from the last stay of a system's mirror.
func (i *instances) forgetMirrored(system string) {
	for _, m := range i.modules {
		if err := registry.Open(i.dir.module(m.typ)).ForgetIn(i.dir.mirrored(system, "")); err != nil {
			i.cfg.Log.Warn("cannot delete this node's outdated records of the data on a mirrored disk", "system", system, "type", m.typ, "err", err)
		}
	}
}

var errOutOfReach = errors.New("the service's mirrored disk is blocking all writes, or is not mounted; see isonomia status")

// isOutOfReach reports whether r's state lies on a mirror that is not mounted here, or whose writes are held.
func (i *instances) isOutOfReach(r state.InstanceSpec) bool {
	return r.OnMirror() && !i.replication.Usable(r.System)
}

// mirroredNames returns the names in the directory of a mirror's states; none if that is out of reach.
func (i *instances) mirroredNames(system string) (names []string) {
	if _, err := os.Lstat(i.dir.server(state.MirrorKey(system))); err != nil || !i.replication.Usable(system) {
		return nil
	}
	entries, _ := os.ReadDir(i.dir.mirrored(system, "")) // it may have left since
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// ownersOfStates is statesByOwner, with the states on mirrors.
func (i *instances) ownersOfStates() (map[int][]stateName, error) {
	owned := statesByOwner(i.dir)
	systems, _ := os.ReadDir(i.dir.state("", ""))
	for _, system := range systems {
		for _, name := range i.mirroredNames(system.Name()) {
			if o, _ := statedir.OwnerAt(i.dir.mirrored(system.Name(), name)); o != nil {
				owned[o.UID] = append(owned[o.UID], stateName{system.Name(), filepath.Join(types.MirroredStates, name)})
			}
		}
	}
	return owned, nil
}

// statesIn returns the states in a directory of a mirror. Names with a dot are those of stages, notes and unfinished loads.
func (i *instances) statesIn(s *state.State, system, dir string) (all []state.InstanceSpec, _ error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) { // the disk has never served
		return nil, nil
	}
	for _, e := range entries {
		if !e.IsDir() || strings.Contains(e.Name(), ".") {
			continue
		}
		r := state.InstanceSpec{System: system, Service: e.Name(), Node: i.cfg.Node, Managed: true, Carrier: state.MirrorKey(system)}
		r.Container = typeOfState(s, system, filepath.Join(dir, r.Service))
		r.Spec.Type = r.Container
		r.Key = state.InstanceKey(r.Node, "found-"+system+"-"+r.Service)
		all = append(all, r)
	}
	return all, err
}

// typeOfState returns the type of the state in dir. One that State has forgotten counts as plain files.
func typeOfState(s *state.State, system, dir string) string {
	service := filepath.Base(dir)
	var known []string
	for component := range s.Custody.Refs(state.CustodyKey(system, service, "")) {
		_, _, container := state.SplitCustodyKey(component)
		known = append(known, container)
	}
	for _, r := range s.ServiceInstances(system, service) {
		known = append(known, r.Container)
	}
	for _, snap := range s.ServiceSnapshots(system, service) {
		known = append(known, snap.Container)
	}
	for _, typ := range known {
		if types.Of(typ).StateDir && !types.Of(typ).Replicates {
			return typ
		}
	}
	if files, _, _ := statedir.Place(dir).Find(); files != "" {
		return types.Volume
	}
	return types.Process
}

// markMirrored marks the states on a system's mirror that nothing has started since it came here, so that they can be collected.
func (i *instances) markMirrored(s *state.State, system string) error {
	if len(i.mirroredNames(system)) == 0 {
		return nil
	}
	found, err := i.statesIn(s, system, i.dir.mirrored(system, ""))
	for _, r := range found {
		marks := registry.Open(i.dir.module(r.Spec.Type))
		in := i.of(s, r, 0)
		known, failed := marks.Knows(in)
		if failed == nil && !known {
			failed = marks.Made(in)
		}
		err = errors.Join(err, failed)
	}
	return err
}

// tendMirrors looks after the states on this node's mirrors until ctx ends.
func (a *Agent) tendMirrors(ctx context.Context) {
	var sweeping sync.Mutex
	for wait.For(ctx, keepEvery); ctx.Err() == nil; wait.For(ctx, keepEvery) {
		s := a.cfg.Replica.State()
		var systems []string
		for component := range s.Replication.Refs("") {
			if state.IsMirror(component) && plan.Hosts(s, a.cfg.Node, component) {
				system, _, _ := state.SplitCustodyKey(component)
				systems = append(systems, system)
				a.fetchKeys(ctx, s, component)
			}
		}
		if len(systems) > 0 && sweeping.TryLock() {
			go func() { // held writes may keep it for ever
				defer sweeping.Unlock()
				for _, system := range systems {
					a.instances.sweepMirrored(system)
				}
			}()
		}
	}
}

// fetchKeys gets a worker the keys with which it would save its copy of a mirror. By then State may not know that it had one.
func (a *Agent) fetchKeys(ctx context.Context, s *state.State, mirror string) {
	for _, component := range s.Carried(mirror) {
		if !s.Nodes.At(a.cfg.Node).Server && !s.Keys.At(component).ReadBy(a.cfg.Node) && !a.isOffline() {
			_, _ = a.cfg.States.Key(ctx, component) // each round tries
		}
	}
}

// sweepMirrored removes the warm copies that interrupted work has left on a mirror, on whichever node.
func (i *instances) sweepMirrored(system string) {
	if !i.replication.Usable(system) {
		return
	}
	stages, _ := filepath.Glob(filepath.Join(i.dir.mirrored(system, mirroredStages), "*")) // only a malformed pattern fails
	mayLoad := func(r state.Instance) bool { return r.Obsolete || r.Phase != state.Active || i.own.busy(r.Key) }
	for _, dir := range stages {
		if slices.ContainsFunc(i.cfg.Replica.State().ServiceInstances(system, filepath.Base(dir)), mayLoad) {
			continue
		}
		if err := i.cfg.States.SweepStage(data.Stage(dir)); err != nil {
			i.cfg.Log.Debug("cannot delete the temporary files of a snapshot or a restore", "err", err)
		}
	}
}

// MirrorDisks measures this node's copies of mirrors.
func (a *Agent) MirrorDisks(ctx context.Context) (all []api.MirrorCopy) {
	for _, m := range a.Replication.Mirrors() {
		all = append(all, api.MirrorCopy{System: m.System, Primary: m.Primary, Size: m.Reserved, Used: m.Room.Used, Services: a.instances.measureMirrored(ctx, m.System)})
	}
	return all
}

// measureMirrored returns the sizes of the states on a mirror, the largest first. It gives up once writes are held.
func (i *instances) measureMirrored(ctx context.Context, system string) []api.ServiceDisk {
	measured := make(chan []api.ServiceDisk, 1)
	go func() {
		var all []api.ServiceDisk
		for _, name := range i.mirroredNames(system) {
			if !strings.Contains(name, ".") {
				all = append(all, api.ServiceDisk{System: system, Service: name, Bytes: disk.Used(ctx, i.dir.mirrored(system, name))})
			}
		}
		slices.SortStableFunc(all, func(a, b api.ServiceDisk) int { return cmp.Compare(b.Bytes, a.Bytes) })
		measured <- all
	}()
	for ctx.Err() == nil && i.replication.Usable(system) {
		select {
		case all := <-measured:
			return all
		case <-time.After(time.Second):
		}
	}
	return nil
}
