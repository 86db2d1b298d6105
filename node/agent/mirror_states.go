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

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// The modules' records of data ("marks") stay on their node, whereas a mirror moves. So the marks of a mirror's data are valid only while it stays
// mounted, and the disk's directories say which services have data on it.

// deleteMirrorDataRecords removes the modules' records from the last time that a system's mirror was mounted here.
func (i *instances) deleteMirrorDataRecords(system string) {
	for _, m := range i.modules {
		if err := registry.Open(i.dir.module(m.typ)).ForgetIn(i.dir.mirroredDataDir(system, "")); err != nil {
			i.cfg.Log.Warn("cannot delete this node's outdated records of the data on a mirrored disk", "system", system, "type", m.typ, "err", err)
		}
	}
}

var errMirrorUnavailable = errors.New("the service's mirrored disk is blocking all writes, or is not mounted; see isonomia status")

// isMirrorUnavailable reports whether r's data is on a mirror that is not mounted here, or that is blocking (holding) writes.
func (i *instances) isMirrorUnavailable(r state.InstanceSpec) bool {
	return r.OnMirror() && !i.replication.Usable(r.System)
}

// listMirrorDir returns the names in a mirror's directory of service data, or nil if the mirror is unavailable.
func (i *instances) listMirrorDir(system string) (names []string) {
	if _, err := os.Lstat(i.dir.replicatedServerDir(state.MirrorKey(system))); err != nil || !i.replication.Usable(system) {
		return nil
	}
	entries, _ := os.ReadDir(i.dir.mirroredDataDir(system, "")) // the mirror may have been unmounted meanwhile
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// dataDirsByOwner returns the services' data directories by owning user id. Unlike statesByOwner, it includes those on mirrors.
func (i *instances) dataDirsByOwner() (map[int][]stateName, error) {
	owned := statesByOwner(i.dir)
	systems, _ := os.ReadDir(i.dir.state("", ""))
	for _, system := range systems {
		for _, name := range i.listMirrorDir(system.Name()) {
			if o, _ := statedir.OwnerAt(i.dir.mirroredDataDir(system.Name(), name)); o != nil {
				owned[o.UID] = append(owned[o.UID], stateName{system.Name(), filepath.Join(types.MirroredStates, name)})
			}
		}
	}
	return owned, nil
}

// listMirroredData returns a spec for each service's data in a directory of a mirror. It skips temporary files, whose names contain a dot.
func (i *instances) listMirroredData(s *state.State, system, dir string) (all []state.InstanceSpec, _ error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) { // no service has ever used the disk
		return nil, nil
	}
	for _, e := range entries {
		if !e.IsDir() || strings.Contains(e.Name(), ".") {
			continue
		}
		r := state.InstanceSpec{System: system, Service: e.Name(), Node: i.cfg.Node, Managed: true, Carrier: state.MirrorKey(system)}
		r.Container = typeOfData(s, system, filepath.Join(dir, r.Service))
		r.Spec.Type = r.Container
		r.Key = state.InstanceKey(r.Node, "found-"+system+"-"+r.Service)
		all = append(all, r)
	}
	return all, err
}

// typeOfData returns the service type of the data in dir. Data that State no longer knows counts as plain files.
func typeOfData(s *state.State, system, dir string) string {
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

// registerMirroredDataForGC registers with the modules any data on a mirror that has not been used since the mirror came here, so that gc can find it.
func (i *instances) registerMirroredDataForGC(s *state.State, system string) error {
	if len(i.listMirrorDir(system)) == 0 {
		return nil
	}
	found, err := i.listMirroredData(s, system, i.dir.mirroredDataDir(system, ""))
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

// maintainMirrors periodically fetches encryption keys for this node's mirrors and deletes leftover warm copies on them, until ctx ends.
func (a *Agent) maintainMirrors(ctx context.Context) {
	var sweeping sync.Mutex
	for wait.For(ctx, keepEvery); ctx.Err() == nil; wait.For(ctx, keepEvery) {
		s := a.cfg.Replica.State()
		var systems []string
		for component := range s.Replication.Refs("") {
			if state.IsMirror(component) && snapshots.Hosts(s, a.cfg.Node, component) {
				system, _, _ := state.SplitCustodyKey(component)
				systems = append(systems, system)
				a.fetchMirrorEncryptionKeys(ctx, s, component)
			}
		}
		if len(systems) > 0 && sweeping.TryLock() {
			go func() { // a mirror that blocks writes may block this goroutine forever
				defer sweeping.Unlock()
				for _, system := range systems {
					a.instances.deleteMirrorWarmCopies(system)
				}
			}()
		}
	}
}

// fetchMirrorEncryptionKeys gives a worker node the keys that it needs to snapshot its copy of a mirror. Later, State may no longer show that it had a copy.
func (a *Agent) fetchMirrorEncryptionKeys(ctx context.Context, s *state.State, mirror string) {
	for _, component := range s.Carried(mirror) {
		if !s.Nodes.At(a.cfg.Node).Server && !s.Keys.At(component).ReadBy(a.cfg.Node) && !a.isOffline() {
			_, _ = a.cfg.States.Key(ctx, component) // on failure, the next periodic call fetches the key again
		}
	}
}

// deleteMirrorWarmCopies removes the advance (warm) copies of live data that interrupted work, on any node, has left on a mirrored disk.
func (i *instances) deleteMirrorWarmCopies(system string) {
	if !i.replication.Usable(system) {
		return
	}
	stages, _ := filepath.Glob(filepath.Join(i.dir.mirroredDataDir(system, mirrorStageDir), "*")) // only a malformed pattern fails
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
		all = append(all, api.MirrorCopy{System: m.System, Primary: m.Primary, Size: m.Reserved, Used: m.Room.Used, Services: a.instances.measureMirroredData(ctx, m.System)})
	}
	return all
}

// measureMirroredData returns the size of each service's data on a mirror, largest first. It gives up if the mirror starts blocking writes.
func (i *instances) measureMirroredData(ctx context.Context, system string) []api.ServiceDisk {
	measured := make(chan []api.ServiceDisk, 1)
	go func() {
		var all []api.ServiceDisk
		for _, name := range i.listMirrorDir(system) {
			if !strings.Contains(name, ".") {
				all = append(all, api.ServiceDisk{System: system, Service: name, Bytes: disk.Used(ctx, i.dir.mirroredDataDir(system, name))})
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
