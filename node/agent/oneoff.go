package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// oneOffCommandTracker tracks the temporary instances of "isonomia run" on this node. State does not know them, but they write to services' files. So any
// operation that needs those files unchanged must pause or exclude them here.
type oneOffCommandTracker struct {
	programs    process.OneOffs
	cleanupOnce sync.Once // stops the instances that an earlier agent left, before the first start

	mu       sync.Mutex // guards the fields below
	running  map[*oneOffCommand]bool
	excluded map[stateName]int
}

type oneOffCommand struct {
	processID string // the id under which the keeper (process supervisor) knows the process
	writes    []stateName
	cancel    context.CancelCauseFunc
	done      chan struct{}
}

// RunOneOff calls run with a temporary instance that resembles r but gets no connections. run must return when its context ends.
func (a *Agent) RunOneOff(ctx context.Context, r state.Instance, run func(context.Context, process.OneOff) error) error {
	i, s := a.instances, a.cfg.Replica.State()
	i.stopLeftoverOneOffsOnce(context.WithoutCancel(ctx))
	checks := []hook{{"await mirror", i.awaitMirror}, {"check state directory", i.checkStateDir}, {"read secrets", i.readSecrets}, {"check rights", i.checkRights}, {"unpack image", i.unpackImage},
		{"create host paths", i.createHostPaths}, {"await the owner of its network", a.awaitSharedNetworkContainer}}
	if err := a.runHooks(ctx, checks, s, r); err != nil {
		return err
	}
	if _, err := i.stage(r.InstanceSpec).RestoringIn(ownerEpochForRestoreMarker(s, r)); r.Managed && err == nil {
		return dataInUseError(r.Service)
	}
	spec := r.InstanceSpec
	spec.Key += "-" + rand.Text()[:8]
	in := i.of(s, spec, r.Claim)
	in.Exclusive = r.Exclusive && r.Phase == state.Active && r.OnDemand == nil // the node holds a lease for an exclusive service only if it is active and not on-demand
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	if r.Exclusive && !in.Exclusive {
		go a.cancelOneOffWhenOffline(ctx, end)
	}
	o := &oneOffCommand{processID: i.oneOffs.programs.StartID(in), writes: servicesWithWritableFiles(s, r), cancel: end, done: make(chan struct{})}
	unlock := a.paused.Lock(r.Key) // wait for a running snapshot, which would not pause the new process
	if err := i.oneOffs.add(o); err != nil {
		unlock()
		return err
	}
	defer func() {
		if err := i.oneOffs.programs.Stop(context.WithoutCancel(ctx), in); err != nil {
			a.cfg.Log.Warn("cannot stop the temporary instance of a one-off command", "service", r.Service, "err", err)
		}
		i.oneOffs.remove(o)
	}()
	started, err := i.oneOffs.programs.Start(ctx, in)
	if unlock(); err == nil && ctx.Err() == nil {
		err = run(ctx, started)
	}
	return cmp.Or(context.Cause(ctx), err)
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

func (i *instances) stopLeftoverOneOffsOnce(ctx context.Context) {
	i.oneOffs.cleanupOnce.Do(func() {
		if err := i.host.sweepOneOffs(ctx); err != nil {
			i.cfg.Log.Debug("cannot stop the temporary instances of isonomia run", "err", err) // a newly started keeper (process supervisor) has no leftover one-off instances
		}
		i.sweep(ctx)
	})
}

// servicesWithWritableFiles returns the services whose files an instance may write: its own, and its local dependencies that are plain files, such as volumes.
func servicesWithWritableFiles(s *state.State, r state.Instance) []stateName {
	all := []stateName{{r.System, r.Service}}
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
	return &api.Error{Code: api.CodeConflict, Where: service, Message: fmt.Sprintf("the command cannot run while the data of %s is being saved, restored or moved", service),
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

// commandsWritingDataOf returns the running one-off instances that may write the data of any of the named services.
func (all *oneOffCommandTracker) commandsWritingDataOf(names ...stateName) (found []*oneOffCommand) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for o := range all.running {
		if slices.ContainsFunc(o.writes, func(name stateName) bool { return slices.Contains(names, name) }) {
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

// writerProcessIDs returns the supervisor's process ids of the instances with these keys, and of the one-off commands that write their data or that
// of the volumes and databases in stores.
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
	for _, o := range a.instances.oneOffs.commandsWritingDataOf(names...) {
		starts = append(starts, o.processID)
	}
	return starts
}
