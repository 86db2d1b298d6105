package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/olddata"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// States are deleted only on an operator's request. Garbage is an old copy that a move left behind, or the state of an undeployed service
// that the request names or the system's files have lost. Of that a last snapshot is kept. Each node deletes what its own modules
// have marked. The last state of a service is given up in the log before its files go. So a concurrent deployment gets the whole state or none.

// Garbage deletes the states that no service on this node needs any more.
type Garbage struct {
	cfg       Config
	instances *instances
	catalogue Catalogue
	deleting  locks.ByName // by component: held during a deletion, so that no instance is prepared meanwhile
}

// Run deletes this node's garbage of the requested services. kept are the copies that must stay for now.
func (g *Garbage) Run(ctx context.Context, req api.GCRequest) (out []api.CollectedState, kept []api.KeptCopy, err error) {
	s, err := g.cfg.Replica.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	if err := g.instances.registerMirroredDataForGC(s, req.System); err != nil {
		return nil, nil, err
	}
	if !req.DryRun {
		g.instances.awaitFreedSpace(ctx, layerDeletionPatience)
		disk.ReleaseSpare(g.cfg.Dir, disk.ForCommand)
	}
	answers := g.prober(ctx)
	var unsaved []unsavedData
	var managed []activate.Instance
	for _, m := range g.instances.modules {
		mod, ok := m.Module.(activate.Stateful)
		if !ok {
			continue
		}
		marked, err := mod.Garbage(ctx)
		if err == nil && m.typ == types.PostgreSQL {
			if marked, err = g.withActualHostedDatabases(ctx, s, req.System, marked); err == nil {
				out = append(out, g.forgetVanishedDatabases(ctx, s, req, marked)...)
			}
		}
		if err != nil {
			return out, kept, err
		}
		managed = append(managed, marked...)
		for _, in := range marked {
			r, ok := g.ownerOf(in)
			if !ok || r.System != req.System || len(req.Services) > 0 && !slices.Contains(req.Services, r.Service) {
				continue
			}
			why, last := reconcile.GarbageCopy(s, r)
			if why == "" {
				continue
			}
			reason := reconcile.WhyKept(s, r, answers)
			if g.instances.isMirrorUnavailable(r) {
				reason = errMirrorUnavailable.Error()
			}
			if !namesData(req) && snapshots.AwaitsDeployment(s, r, last) {
				reason = whySpared(r)
			}
			if reason != "" {
				kept = append(kept, api.KeptCopy{Service: r.Service, Container: r.Container, Node: g.cfg.Name, Why: reason})
				continue
			}
			c := api.CollectedState{Service: r.Service, Container: r.Container, Node: g.cfg.Name, Why: why, Last: last, At: snapshots.LastUsed(s, r.CustodyKey(), r.Node)}
			if c.HostPath = in.HostPath; c.HostPath != "" {
				c.Why += "; the files stay, and only Isonomia's record of the path goes"
			}
			damaged := damagedOf(ctx, mod, in)
			c.Damaged = damaged != ""
			if !req.Planned.Allows(c) {
				kept = append(kept, api.KeptCopy{Service: r.Service, Container: r.Container, Node: g.cfg.Name, Why: "this data was not listed in the confirmation prompt"})
				continue
			}
			if damaged != "" {
				c.Why += "; with damaged data: " + damaged
			}
			if damaged != "" && !last && !req.Strays {
				c.Error = "the damaged data is not in any snapshot: isonomia gc --strays deletes it"
			} else if !req.DryRun {
				t := g.instances.targetIn(mod, r, in)
				err := g.deleteState(ctx, t, deletion{evenDamaged: damaged != "" && req.Strays, unnamed: !namesData(req)})
				if reason, isKept := errors.AsType[keptError](err); isKept {
					kept = append(kept, api.KeptCopy{Service: r.Service, Container: r.Container, Node: g.cfg.Name, Why: string(reason)})
					continue
				}
				if errors.Is(err, errNoRoomForLastSnapshot) {
					unsaved = append(unsaved, unsavedData{t, len(out), disk.Measure(ctx, in.StateDir)})
				}
				c = deleteUnlessDryRun(req, c, func() error { return err })
			}
			out = append(out, c)
		}
	}
	g.deleteWithoutRoom(ctx, req, unsaved, out)
	unmanaged, keptUnmanaged := g.unmanagedVolumes(s, req, managed)
	return slices.Concat(out, unmanaged, g.layersLeftByMoves(s, req), g.leftovers(req), g.deleteDamagedMirrors(req), g.replaced(ctx, req)), append(kept, keptUnmanaged...), nil
}

func namesData(req api.GCRequest) bool {
	return snapshots.Collection{Services: req.Services, Keep: req.Keep, Strays: req.Strays, Undeployed: req.Undeployed}.NamesData()
}

func whySpared(r state.InstanceSpec) string {
	return "it is not deployed now, but a later deployment may need it. To delete it: isonomia gc --service " + r.Service
}

// probePatience allows for a slow line and a busy node.
const probePatience = 5 * time.Second

// prober returns a function that tells whether a node answers. It asks each node once.
func (g *Garbage) prober(ctx context.Context) func(node string) bool {
	answered := map[string]bool{}
	return func(node string) bool {
		if _, asked := answered[node]; !asked {
			probing, cancel := context.WithTimeout(ctx, probePatience)
			defer cancel()
			answered[node] = g.cfg.Probe == nil || g.cfg.Probe(probing, node) == nil
		}
		return answered[node]
	}
}

// replaced deletes the data that such modules kept for active services.
func (g *Garbage) replaced(ctx context.Context, req api.GCRequest) (out []api.CollectedState) {
	for _, m := range g.instances.modules {
		mod, ok := m.Module.(activate.Tidier)
		if !ok {
			continue
		}
		active, _ := mod.Activated() // what cannot be read is told by Observe
		for _, in := range active {
			r, ok := g.ownerOf(in)
			if !ok || r.System != req.System || len(req.Services) > 0 && !slices.Contains(req.Services, r.Service) {
				continue
			}
			if in.Carried && !g.cfg.Replica.State().CarrierIsWith(r) {
				continue // a failover has left the mark behind
			}
			if req.Strays {
				out = append(out, g.dropDamaged(ctx, m.Module, in, req)...)
			}
			left, err := mod.Replaced(ctx, in)
			if left == "" && err == nil {
				continue
			}
			c := api.CollectedState{Service: r.Service, Container: r.Container, Node: g.cfg.Name, Why: "a restore replaced this data: " + left}
			if err == nil && !req.DryRun {
				err = mod.Tidy(ctx, in)
				c.Deleted = err == nil
			}
			if err != nil {
				c.Error = err.Error()
			}
			out = append(out, c)
		}
	}
	return out
}

// damagedOf names the damaged data that a module keeps of a component.
func damagedOf(ctx context.Context, mod activate.Module, in activate.Instance) string {
	m, ok := mod.(activate.Salvager)
	if !ok {
		return ""
	}
	names, _ := m.Damaged(ctx, in) // without its server nothing can be deleted either
	return strings.Join(names, ", ")
}

// dropDamaged deletes the damaged data that restores of an active service have set aside.
func (g *Garbage) dropDamaged(ctx context.Context, mod activate.Module, in activate.Instance, req api.GCRequest) []api.CollectedState {
	m, ok := mod.(activate.Salvager)
	damaged := damagedOf(ctx, mod, in)
	if !ok || damaged == "" {
		return nil
	}
	c := api.CollectedState{Service: in.Service, Container: in.Container, Node: g.cfg.Name, Why: "the data was damaged, and a restore replaced it: " + damaged, Damaged: true}
	if !req.Planned.Allows(c) {
		return nil
	}
	return []api.CollectedState{deleteUnlessDryRun(req, c, func() error { return m.DropDamaged(ctx, in) })}
}

// removePath deletes a file or directory that is no state, unless the request is a dry run.
func (g *Garbage) removePath(req api.GCRequest, path, service, why string) api.CollectedState {
	c := api.CollectedState{Service: service, Node: g.cfg.Name, Why: why}
	return deleteUnlessDryRun(req, c, func() error { return statedir.Remove(path) })
}

// deleteUnlessDryRun deletes what c describes, and returns c with the outcome.
func deleteUnlessDryRun(req api.GCRequest, c api.CollectedState, remove func() error) api.CollectedState {
	if req.DryRun {
		return c
	}
	if err := remove(); err != nil {
		c.Error = err.Error()
	}
	c.Deleted = c.Error == ""
	return c
}

// leftovers deletes the files that a restore replaced but could not delete, such as append-only files.
func (g *Garbage) leftovers(req api.GCRequest) (out []api.CollectedState) {
	dirs, _ := filepath.Glob(g.instances.dir.state(req.System, "*")) // names of systems have no pattern in them
	for _, name := range g.instances.listMirrorDir(req.System) {
		dirs = append(dirs, g.instances.dir.mirroredDataDir(req.System, name))
	}
	for _, dir := range dirs {
		service := filepath.Base(dir)
		if len(req.Services) > 0 && !slices.Contains(req.Services, service) {
			continue
		}
		if _, err := os.Lstat(dir + outdatedSuffix); err == nil && req.Strays {
			out = append(out, g.removePath(req, dir+outdatedSuffix, service, "this state directory is from an earlier stay of the service on the node, and is in no snapshot"))
		}
		for _, left := range statedir.LeftoversOf(dir) {
			out = append(out, g.removePath(req, left, service, "a restore replaced this data, and could not delete it"))
		}
	}
	return out
}

// ownerOf returns the service that owns the state of an instance from a module's records.
func (g *Garbage) ownerOf(in activate.Instance) (r state.InstanceSpec, ok bool) {
	below, err := filepath.Rel(g.instances.dir.state("", ""), in.StateDir)
	system, name, two := strings.Cut(below, "/")
	name, onMirror := strings.CutPrefix(name, types.MirroredStates+"/")
	service, _ := splitDataDirName(name)
	r = state.InstanceSpec{System: system, Service: service, Node: g.cfg.Node, Container: in.Container, Managed: true}
	r.Spec.Type, r.Spec.HostPath, r.Carrier = in.Type, in.HostPath, hostingServerKey(in)
	if onMirror {
		r.Carrier = state.MirrorKey(system)
	}
	return r, err == nil && two && service == in.Service && system != ".."
}

// deletion says on which terms a state may go.
type deletion struct {
	evenDamaged bool // it is an old copy that cannot be dumped
	unsaved     bool // its last snapshot does not fit on the disk, and is not tried again
	unnamed     bool // the request does not name it, so it stays if a deployment may need it
}

// keptError is a result of reconcile.WhyKept. It can change during one gc, because the other nodes delete their data at the same time.
type keptError string

func (e keptError) Error() string { return string(e) }

// deleteState deletes one state, after checking under the lock that it is still garbage.
func (g *Garbage) deleteState(ctx context.Context, t data.Target, how deletion) error {
	defer g.deleting.Lock(t.Spec.CustodyKey())()
	defer g.instances.replication.Exclude(t.Spec.CustodyKey())()
	if t.Spec.OnMirror() { // the disk goes as soon as its last custody has ended
		defer g.instances.replication.Keep(t.Spec.System)()
	}
	s, err := g.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	why, last := reconcile.GarbageCopy(s, t.Spec)
	if why == "" {
		return errors.New("the data is needed again, so it was not deleted")
	}
	if how.unnamed && snapshots.AwaitsDeployment(s, t.Spec, last) {
		return keptError(whySpared(t.Spec))
	}
	if reason := reconcile.WhyKept(s, t.Spec, g.prober(ctx)); reason != "" {
		return keptError(reason)
	}
	runsHere := func(r state.Instance) bool { return r.Phase == state.Active && r.Node == g.cfg.Node && !r.Replicates }
	if host := g.hostOf(t); host != "" && !slices.ContainsFunc(s.ServiceInstances(t.Spec.System, host), runsHere) {
		marks, ok := t.Module.(interface{ Forget(activate.Instance) error })
		if _, err := os.Lstat(g.instances.dir.state(t.Spec.System, host)); ok && !last && errors.Is(err, fs.ErrNotExist) {
			return marks.Forget(t.Instance) // it went with the server's files
		}
		return fmt.Errorf("the data is in the server of service %s, which is not running on this node: deploy that service again first, or delete all data of the server: %s",
			host, g.instances.dir.state(t.Spec.System, host))
	}
	if err := t.Module.Stop(ctx, t.Instance); err != nil { // after a power cut it may not be stopped
		return err
	}
	if last && how.unsaved {
		err = g.endCustody(ctx, s, t.Spec, "")
	} else if last {
		err = g.giveUpState(ctx, s, t)
	} else if err = g.snapshotOldCopyIfNeeded(ctx, s, t, ""); how.evenDamaged && olddata.IsDamage(err) {
		err = nil
	}
	if err != nil {
		return err
	}
	if err := t.Stage.Touch(); err != nil {
		return err
	}
	if err := t.Module.Delete(ctx, t.Instance); err != nil {
		return err
	}
	g.cfg.emit("state-deleted", t.Spec, "%s", why)
	if t.Spec.OnMirror() {
		return statedir.Remove(string(t.Stage))
	}
	return nil
}

// hostOf returns the service that provides the server for a state, found by a setting that points into that service's directory. It returns
// "" if the node provides the server.
func (g *Garbage) hostOf(t data.Target) string {
	if t.Spec.OnMirror() {
		return ""
	}
	root := g.instances.dir.state(t.Spec.System, "")
	for _, value := range t.Instance.Settings {
		if below, err := filepath.Rel(root, value); err == nil && filepath.IsAbs(value) && filepath.IsLocal(below) && below != "." {
			host, _, _ := strings.Cut(below, "/")
			return host
		}
	}
	return ""
}

// awaitDeletion waits until a state of the same service that is being deleted is gone.
func (g *Garbage) awaitDeletion(_ context.Context, _ *state.State, r state.Instance) error {
	g.deleting.Lock(r.CustodyKey())()
	return nil
}

// giveUpState takes a last snapshot of a state and ends its custody.
func (g *Garbage) giveUpState(ctx context.Context, s *state.State, t data.Target) error {
	r := t.Spec
	if s.Custody.At(r.CustodyKey()).Node == g.cfg.Node && r.Spec.HostPath == "" && !s.Previews.At(r.System).IsTemporary() { // else the snapshot that is on its way is the last one, or the files stay
		if _, err := g.lastSnapshot(ctx, s, t, "before its state was deleted"); disk.IsFull(err) {
			return errors.Join(errNoRoomForLastSnapshot, err)
		} else if err != nil {
			return err
		}
	}
	return g.endCustody(ctx, s, r, "")
}

// lastSnapshot adds a snapshot of a stopped service's data to the catalogue, and returns its ID.
func (g *Garbage) lastSnapshot(ctx context.Context, s *state.State, t data.Target, why string) (id string, err error) {
	d, err := g.cfg.States.Dump(ctx, s, t, data.Ended)
	if err == nil {
		d.Snapshot.Why = why
		_, _, err = g.catalogue.Add(ctx, d.Snapshot, false)
	}
	if err != nil {
		return "", fmt.Errorf("cannot take a last snapshot: %w", err)
	}
	return d.Snapshot.ID, nil
}

// endCustody ends this node's custody. toSnapshot is as in state.GiveUpState.
func (g *Garbage) endCustody(ctx context.Context, s *state.State, r state.InstanceSpec, toSnapshot string) error {
	return proposeAndAwait(ctx, g.cfg.Replica, state.GiveUpState{System: r.System, Service: r.Service, Container: r.Container,
		Node: g.cfg.Node, Epoch: s.Nodes.At(g.cfg.Node).Epoch, ToSnapshot: toSnapshot}, 10*time.Second)
}
