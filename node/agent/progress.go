package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/startup"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// This file extends the deadline of a starting service while it makes progress on its data; see health.StartLimit.

const progressSampleInterval = time.Second

// startWithPortAndProgressHints calls instances.start, and tells the module about the previous version's ports and the program's progress.
func (a *Agent) startWithPortAndProgressHints(ctx context.Context, s *state.State, r state.Instance) error {
	work, stop := a.instances.watchStartupProgress(ctx, r)
	defer stop()
	defer a.watchUnready(ctx, r)()
	advice := process.Advice{Overtime: func(ctx context.Context, age, deadline time.Duration) time.Duration {
		if more := a.extraStartTimeForSetUp(r.Key, age, deadline); more > 0 {
			return more
		}
		return work.extraStartTime(ctx, age, deadline)
	}}
	if r.IsJob() { // a job's deadline limits its whole run
		advice.Overtime = nil
	}
	before := a.previousVersionPorts(ctx, s, r)
	if r.Trial && before.Listens() {
		advice.Serves = func(pid int) bool { return a.instances.listeningPortsOf(r, pid).ServesAs(before) }
	}
	err := a.instances.start(process.WithAdvice(ctx, advice), s, r)
	if late := new(activate.NotReadyError); errors.As(err, &late) {
		late.Last += work.failureDetail()
		if now := a.cfg.Replica.State().Instances.Ref(r.Key); now != nil && now.IsUnready() && reconcile.Deployed(s, r) {
			late.Last += "; the start was given more time so that the service could be set up"
			return regressionError{err} // a retry would take just as long
		}
		lacksFormerPort := before.Listens() && a.instances.healthCheckOf(&r.InstanceSpec) == nil
		if lacksFormerPort || plan.OnlyMoves(s, r) || work.isAtLimit && reconcile.Deployed(s, r) { // a retry would keep the service down just as long
			return regressionError{err}
		}
	}
	return err
}

// startupProgressWatcher watches whether one starting instance makes progress on its data. Its methods must not be called concurrently.
type startupProgressWatcher struct {
	instances *instances
	instance  state.Instance
	work      startup.Work

	granted   time.Duration // how long the start may take in total so far
	hasWarned bool          // users were warned that the start gets more time
	isAtLimit bool
}

func (i *instances) watchStartupProgress(ctx context.Context, r state.Instance) (p *startupProgressWatcher, stop func()) {
	p = &startupProgressWatcher{instances: i, instance: r}
	ctx, cancel := context.WithCancel(ctx)
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for wait.For(ctx, progressSampleInterval); ctx.Err() == nil; wait.For(ctx, progressSampleInterval) {
			p.sampleProgress()
		}
	})
	return p, func() {
		cancel()
		sampler.Wait()
		i.warnings.Delete(startWarning{r.Key, topicProgress})
	}
}

func (p *startupProgressWatcher) sampleProgress() {
	if pid := p.instances.own.pid(p.instance.Key); pid != 0 {
		p.work.Sample(pid)
	}
}

// extraStartTime returns how much longer a start of this age may take. It implements process.Advice.Overtime.
func (p *startupProgressWatcher) extraStartTime(ctx context.Context, age, deadline time.Duration) time.Duration {
	if age < p.granted {
		return p.granted - age
	}
	if left := p.instances.holdsOf(&p.instance.InstanceSpec).Left(deadline); left > 0 {
		return left
	}
	i, limit := p.instances, health.StartLimit(p.instance.InstanceSpec, deadline)
	if p.isAtLimit = age >= limit; p.isAtLimit {
		return 0
	}
	asked := time.Now()
	p.sampleProgress()
	what := "the service is working on its data"
	idle := asked.Sub(p.work.LastProgress(ctx, i.dataDirs(i.cfg.Replica.State(), p.instance)))
	if idle >= deadline {
		other := i.findProgressInOtherServices(ctx, p.instance, deadline)
		if other.Service == "" {
			return 0
		}
		what = fmt.Sprintf("the service may be waiting for %.100s, whose data is changing", other.Service)
		idle = other.Idle
	}
	p.granted = min(age-max(idle, 0)+deadline, limit)
	if isNoticeable := p.granted > deadline+deadline/4; isNoticeable { // warn only at this point, because most programs write something when they start
		p.warn(fmt.Sprintf("%s, so its start may take longer than %v. The start fails after that long without progress, or after %v in all; isonomia abort ends a deploy", what, deadline, limit))
	}
	return p.granted - age
}

func (p *startupProgressWatcher) warn(text string) {
	p.instances.warnings.Store(startWarning{p.instance.Key, topicProgress}, text)
	if !p.hasWarned {
		p.instances.cfg.emit("warning", p.instance.InstanceSpec, "%s", text)
	}
	p.hasWarned = true
}

// failureDetail returns the text about extended deadlines that is appended to the reason for a failed start.
func (p *startupProgressWatcher) failureDetail() string {
	switch {
	case !p.hasWarned:
		return ""
	case p.isAtLimit:
		return fmt.Sprintf("; activity on its data extended the time allowed for the start to the limit of %v", p.granted.Round(time.Second))
	}
	return fmt.Sprintf("; activity on its data extended the time allowed for the start to %v, but that activity has stopped", p.granted.Round(time.Second))
}

func (i *instances) dataDirs(s *state.State, r state.Instance) (dirs []startup.Dir) {
	var ofOthers []string
	for o := range s.SystemRefs(r.System) {
		if o.Node == r.Node && o.Key != r.Key && i.own.pid(o.Key) != 0 {
			ofOthers = append(ofOthers, i.writablePaths(s, *o)...)
		}
	}
	for _, path := range i.writablePaths(s, r) {
		isOfNode := slices.Contains(r.Spec.Launch.Writes(), path)
		dirs = append(dirs, startup.Dir{Path: path, Shared: isOfNode || slices.Contains(ofOthers, path)})
	}
	return dirs
}

func (i *instances) writablePaths(s *state.State, r state.Instance) []string {
	paths := []string{i.dir.serviceDataDir(r.InstanceSpec)}
	stateOf := i.dir.state
	if r.Mirrored {
		stateOf = i.dir.mirroredDataDir
	}
	for _, name := range writableDependencies(s, r) {
		mounts := slices.DeleteFunc(r.Spec.Launch.Binds.List(), func(b state.Bind) bool { return b.Shared != name.service })
		hasData := func(b state.Bind) bool { return !b.ReadOnly && !health.IsLogDirectory(b.At) }
		if len(mounts) == 0 || slices.ContainsFunc(mounts, hasData) {
			paths = append(paths, stateOf(name.system, name.service))
		}
	}
	for _, mount := range r.Spec.Launch.Writes() {
		if filepath.IsAbs(mount) && !health.IsLogDirectory(mount) {
			paths = append(paths, mount)
		}
	}
	return paths
}

// findProgressInOtherServices looks for another service that is working for a starting container, such as a database during a migration. Compose files need not
// name their dependencies, so all nodes of the system are asked.
func (i *instances) findProgressInOtherServices(ctx context.Context, r state.Instance, within time.Duration) rpc.ProgressAnswer {
	pid := i.own.pid(r.Key)
	if pid == 0 || !r.Spec.Launch.Container.HasGateway() || !i.listeningPortsOf(r, pid).MayBeMigrating() {
		return rpc.ProgressAnswer{}
	}
	q := rpc.ProgressRequest{System: r.System, Service: r.Service, Ports: startup.PeerPorts(pid), Within: within}
	answer := i.findServiceChangingData(ctx, q)
	s, asked := i.cfg.Replica.State(), map[string]bool{r.Node: true}
	for o := range s.SystemRefs(r.System) {
		if answer.Service != "" || asked[o.Node] || s.Nodes.At(o.Node).Down {
			continue
		}
		asked[o.Node] = true
		var err error
		if answer, err = rpc.Ask(ctx, rpc.Progress, i.cfg.Peers, o.Node, q); err != nil && ctx.Err() == nil {
			i.cfg.Log.Warn("cannot ask another node for the progress of a starting service", "service", r.Service, "node", s.NodeName(o.Node), "err", err)
		}
	}
	return answer
}

// HandleProgress tells another node whether a service here is changing its data, and so may be what a starting container waits for.
func (a *Agent) HandleProgress(ctx context.Context, q rpc.ProgressRequest) (rpc.ProgressAnswer, error) {
	return a.instances.findServiceChangingData(ctx, q), nil
}

func (i *instances) findServiceChangingData(ctx context.Context, q rpc.ProgressRequest) rpc.ProgressAnswer {
	s := i.cfg.Replica.State()
	for o := range s.SystemRefs(q.System) {
		pid := i.own.pid(o.Key)
		if pid == 0 || o.Service == q.Service || o.IsJob() {
			continue
		}
		if mayBeAwaited := i.own.isStarting(o.Key) || listensOnAny(*o, pid, q.Ports); !mayBeAwaited {
			continue
		}
		var dirs []startup.Dir
		for _, path := range i.writablePaths(s, *o) {
			dirs = append(dirs, startup.Dir{Path: path})
		}
		if idle := time.Since(new(startup.Work).LastProgress(ctx, dirs)); idle < q.Within {
			return rpc.ProgressAnswer{Service: o.Service, Idle: idle}
		}
	}
	return rpc.ProgressAnswer{}
}

func listensOnAny(r state.Instance, pid int, ports []int) bool {
	own := slices.AppendSeq(declaredPorts(r), maps.Values(r.Spec.Ports))
	if r.Spec.Launch.Container.HasGateway() && !r.Replicates {
		for _, port := range startup.Listeners(pid).Open {
			own = append(own, port.Number)
		}
	}
	return slices.ContainsFunc(own, func(n int) bool { return slices.Contains(ports, n) })
}
