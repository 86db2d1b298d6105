package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// oneOffCommandTracker tracks the temporary instances of "isonomia run" on this node. No gate knows them, but they write to services' files. So any
// operation that needs those files unchanged must pause or exclude them here.
type oneOffCommandTracker struct {
	programs    process.OneOffs
	cleanupOnce sync.Once // deals with the instances that an earlier agent left, before the first start

	mu       sync.Mutex // guards the fields below
	running  map[*oneOffCommand]bool
	excluded map[stateName]int

	attended sync.Map // the attendance of each record in State.OneOffs whose command has arrived, by key
}

// attendance says how far a recorded command has come on this node.
type attendance struct {
	started *process.OneOff  // set while its container runs
	end     *state.EndOneOff // set from its end until State has that end
}

func (all *oneOffCommandTracker) attendanceOf(key string) (a attendance, hasArrived bool) {
	value, _ := all.attended.Load(key)
	a, hasArrived = value.(attendance)
	return a, hasArrived
}

type oneOffCommand struct {
	record    string // its key in State.OneOffs, or ""
	processID string // the id under which the keeper (process supervisor) knows the process
	service   stateName
	writes    []stateName
	cancel    context.CancelCauseFunc
	done      chan struct{}
	// outlastsStarts lets the service start while the command runs, as under Docker.
	outlastsStarts bool
}

// OneOffCommand is what runs in a temporary instance.
type OneOffCommand struct {
	// Record is its key in State.OneOffs. It is empty for cp, and if the cluster could not record the command.
	Record     string
	IsDetached bool
	// Run must return when its context ends.
	Run func(context.Context, process.OneOff) (code int, err error)
}

// RunOneOff runs a command in a temporary instance that resembles r but gets no connections, and records its end. r is a deployed instance, or one of
// State.OneOffs.
func (a *Agent) RunOneOff(ctx context.Context, r state.Instance, c OneOffCommand) (code int, err error) {
	if _, isTaken := a.instances.oneOffs.attended.LoadOrStore(c.Record, attendance{}); isTaken && c.Record != "" {
		return 0, &api.Error{Code: api.CodeConflict, Where: r.Service, Message: "another command already uses this container"}
	}
	code, err = a.runOneOff(ctx, r, "", c)
	a.recordEndOfCommand(r.InstanceSpec, c, code, err)
	return code, err
}

// runOneOff gives the instance a fresh writable layer, unless layerDir is that of r.
func (a *Agent) runOneOff(ctx context.Context, r state.Instance, layerDir string, c OneOffCommand) (code int, err error) {
	i, s := a.instances, a.cfg.Replica.State()
	a.takeOverCommandsOnce(context.WithoutCancel(ctx))
	spec, isRecorded := r.InstanceSpec, s.OneOffs.Has(r.Key)
	if !isRecorded {
		spec.Key += "-" + rand.Text()[:8]
	}
	disk.ReleaseSpareForContainer(a.cfg.Dir) // the command may be the only way to delete what fills the disk
	checks := []hook{{"await mirror", i.awaitMirror}, {"check state directory", i.checkStateDir}, {"check disks", i.checkDisksOfHostPaths}, {"read secrets", i.readSecrets}, {"check rights", i.checkRights}, {"fetch packages", i.fetchPackages},
		{"create host paths", i.createHostPaths}, {"await the owner of its network", a.awaitSharedNetworkContainer}, {"bring the project's edits", a.prepareMountsOf}, {"await routes", a.awaitRoutesOf},
		{"create its data", a.createFirstData}, {"begin to send its log", i.beginLogShipping}}
	if err := a.runHooks(ctx, checks, s, r); err != nil {
		return 0, err
	}
	if _, err := i.stage(r.InstanceSpec).RestoringIn(ownerEpochForRestoreMarker(s, r)); r.Managed && err == nil {
		return 0, dataInUseError(r.Service)
	}
	in := i.of(s, spec, r.Claim)
	if isRecorded { // as under Docker, it gets anonymous volumes of its own
		in.StateDir, in.Temporary = i.dir.state(r.System, temporaryDataPrefix+filepath.Base(r.Key)), true
		defer a.removeTemporaryData(in.StateDir)
	}
	in.Exclusive = r.Exclusive && r.Phase == state.Active && r.OnDemand == nil // the node holds a lease for an exclusive service only if it is active and not on-demand
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	if r.Exclusive && !in.Exclusive {
		go a.cancelOneOffWhenOffline(ctx, end)
	}
	o := &oneOffCommand{record: c.Record, processID: i.oneOffs.programs.StartID(in), service: stateName{r.System, r.Service}, writes: writableDependencies(s, r), cancel: end, done: make(chan struct{})}
	if in.LayerDir = layerDir; layerDir != "" {
		o.writes = append(o.writes, stateName{r.System, layerName(spec)})
	}
	_, isDatabase := i.databaseOf(s, spec)
	if o.outlastsStarts = isRecorded && !isDatabase; !o.outlastsStarts { // otherwise it never sees the service's own data
		o.writes = append(o.writes, o.service)
	}
	unlock := a.paused.Lock(snapshotWriterKey(s, r)) // wait for a running snapshot, which would not pause the new process
	if err := i.oneOffs.add(o); err != nil {
		unlock()
		return 0, err
	}
	defer i.stopOneOff(ctx, in, o)
	if layerDir != "" {
		if err := i.checkLayerUnused(ctx, r); err != nil {
			unlock()
			return 0, err
		}
	}
	started, err := i.oneOffs.programs.Start(ctx, in)
	if unlock(); err == nil && c.IsDetached {
		started.Outcome, err = i.noteDetached(in, o, s.Index, r.Exclusive && !in.Exclusive)
		defer started.Outcome.Close()
	}
	if err == nil && ctx.Err() == nil {
		i.oneOffs.attended.CompareAndSwap(c.Record, attendance{}, attendance{started: &started})
		code, err = c.Run(ctx, started)
	}
	return code, cmp.Or(context.Cause(ctx), err)
}

// RunningOneOff returns a container of State.OneOffs that runs on this node, or nil.
func (a *Agent) RunningOneOff(key string) *process.OneOff {
	known, _ := a.instances.oneOffs.attendanceOf(key)
	return known.started
}

// EndOneOff ends a command of State.OneOffs in the name of a person, and reports whether it ran.
func (a *Agent) EndOneOff(key, by string) bool {
	all := a.instances.oneOffs.find(func(o *oneOffCommand) bool { return o.record == key })
	for _, o := range all {
		o.cancel(&api.Error{Code: api.CodeAborted, Message: "the command was killed by " + by})
	}
	return len(all) > 0
}

// snapshotWriterKey returns the key of the instance that a snapshot pauses together with a one-off instance like r.
func snapshotWriterKey(s *state.State, r state.Instance) string {
	for _, deployed := range s.ServiceInstances(r.System, r.Service) {
		if s.OneOffs.Has(r.Key) && deployed.Node == r.Node && deployed.Phase.Alive() {
			return deployed.Key
		}
	}
	return r.Key
}

// temporaryDataPrefix begins the name of the directory for anonymous volumes that end with their one-off container. It lies among the data of the
// system's services, because the shared volumes are found from there.
const temporaryDataPrefix = ".run-"

func (a *Agent) removeTemporaryData(dir string) {
	if err := errors.Join(statedir.Remove(dir), statedir.Remove(volumes.StateDir(dir).Notes())); err != nil {
		a.cfg.Log.Warn("cannot delete the anonymous volumes of a one-off command", "err", err)
	}
}

// createFirstData gives a container that has never run its empty data, and this node the custody. What a person copies there then moves and is saved
// like any data.
func (a *Agent) createFirstData(ctx context.Context, s *state.State, r state.Instance) error {
	if !state.AwaitsFirstData(s, s.Instances.At(r.Key)) {
		return nil
	}
	t, err := a.instances.targetOf(s, r)
	if err != nil {
		return err
	}
	if err := t.Module.Create(ctx, t.Instance); err != nil {
		return err
	}
	index, verdict, err := a.batch.Send(ctx, state.Report{Instance: r.Key, Phase: state.Created}, false)
	if err != nil {
		return err
	}
	if awaitIndex(ctx, a.cfg.Replica, index); verdict.Code != state.OK && !a.cfg.Replica.State().Custody.At(r.CustodyKey()).IsWith(r.InstanceSpec) {
		return dataInUseError(r.Service)
	}
	return nil
}

func (a *Agent) awaitRoutesOf(ctx context.Context, s *state.State, _ state.Instance) error {
	if a.updateRoutes(ctx, s); a.cfg.Routes != nil {
		a.cfg.Routes.Await(ctx, s)
	}
	return nil
}

// cancelOneOffWhenOffline ends a one-off command that has no lease once the node is cut off, because another node may then take the service over.
func (a *Agent) cancelOneOffWhenOffline(ctx context.Context, end context.CancelCauseFunc) {
	for ctx.Err() == nil && !a.isOffline() {
		wait.For(ctx, time.Second)
	}
	end(&api.Error{Code: api.CodeNoQuorum, Message: "the command was stopped, because its node cannot reach the cluster", Hint: "See isonomia members."})
}

// ServesDatabase reports whether a database server from r's image is running on r's data. A second server would not notice it, and would damage the
// data.
func (a *Agent) ServesDatabase(r state.Instance) bool {
	_, is := a.instances.databaseOf(a.cfg.Replica.State(), r.InstanceSpec)
	return is && r.Phase.Alive()
}

// writableDependencies returns the other services whose files an instance may write: its local dependencies that are plain files, such as volumes.
func writableDependencies(s *state.State, r state.Instance) (all []stateName) {
	for _, on := range r.DependsOn {
		if d, ok := s.Dependency(on); ok && d.Node == r.Node && isPlainFilesType(d.Spec.Type) {
			all = append(all, stateName{d.System, d.Service})
		}
	}
	return all
}

func isPlainFilesType(typ string) bool {
	return types.Of(typ).StateDir && types.Of(typ).Ports == 0 && !types.Runs(typ)
}

func dataInUseError(service string) error {
	return &api.Error{Code: api.CodeConflict, Where: service, Message: fmt.Sprintf("the command cannot run while the data of %s is being saved, restored or moved, or taken over by a start", service),
		Hint: "Run the command again when that operation has finished; see isonomia events."}
}

func (all *oneOffCommandTracker) add(o *oneOffCommand) error {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, name := range o.writes {
		if all.excluded[name] > 0 {
			return dataInUseError(name.service)
		}
	}
	if all.running == nil {
		all.running = map[*oneOffCommand]bool{}
	}
	all.running[o] = true
	return nil
}

func (all *oneOffCommandTracker) remove(o *oneOffCommand) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.running, o)
	close(o.done)
}

// commandsWritingDataOf returns the running one-off instances that may write the data of a service.
func (all *oneOffCommandTracker) commandsWritingDataOf(name stateName) []*oneOffCommand {
	return all.find(func(o *oneOffCommand) bool { return slices.Contains(o.writes, name) })
}

func (all *oneOffCommandTracker) find(match func(*oneOffCommand) bool) (found []*oneOffCommand) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for o := range all.running {
		if match(o) {
			found = append(found, o)
		}
	}
	return found
}

// stopAndBlockDataWriters stops the one-off instances that may write a service's data, and refuses new ones until admit is called.
func (all *oneOffCommandTracker) stopAndBlockDataWriters(system, service string) (admit func()) {
	name := stateName{system, service}
	count := func(by int) {
		all.mu.Lock()
		defer all.mu.Unlock()
		if all.excluded == nil {
			all.excluded = map[stateName]int{}
		}
		all.excluded[name] += by
	}
	count(1)
	for _, o := range all.commandsWritingDataOf(name) {
		o.cancel(dataInUseError(service))
		<-o.done
	}
	return func() { count(-1) }
}

// stopBeforeStart stops the one-off instances that must not use a service's data together with the service.
func (all *oneOffCommandTracker) stopBeforeStart(system, service string) {
	for _, o := range all.commandsWritingDataOf(stateName{system, service}) {
		if !o.outlastsStarts {
			o.cancel(dataInUseError(service))
			<-o.done
		}
	}
}

// writerProcessIDs returns the supervisor's process ids of the instances with these keys, and of the one-off commands that run as their services or
// write the data of the volumes and databases in stores.
func (a *Agent) writerProcessIDs(stores []state.Instance, keys []string) (starts []string) {
	s := a.cfg.Replica.State()
	var names []stateName
	for _, r := range stores {
		names = append(names, stateName{r.System, r.Service})
	}
	for _, key := range keys {
		if start, _ := a.own.startOf(key); start != "" {
			starts = append(starts, start)
		}
		writer := s.Specs.At(key)
		names = append(names, stateName{writer.System, writer.Service})
	}
	isNamed := func(name stateName) bool { return slices.Contains(names, name) }
	for _, o := range a.instances.oneOffs.find(func(o *oneOffCommand) bool { return isNamed(o.service) || slices.ContainsFunc(o.writes, isNamed) }) {
		starts = append(starts, o.processID)
	}
	return starts
}
