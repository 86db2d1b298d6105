package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/startup"
)

// This file compares the ports of a new container with those of its predecessor. health.JudgePorts decides.

const (
	// everyPort is the port of a visit that asks where a container listens. A node of an earlier release gives no answer.
	everyPort = "*"
	portPause = 100 * time.Millisecond
	// surveyPatience is all that a predecessor on a silent node may delay a restart or a move.
	surveyPatience = time.Second
)

// mainProcess asks the keeper: the last observation may be older than the start.
func (i *instances) mainProcess(ctx context.Context, r state.Instance) (pid int, age time.Duration, err error) {
	if m := i.modules.of(r.Spec.Type); m != nil {
		if programs, ok := m.Module.(*process.Module); ok {
			return programs.MainProcess(ctx, r.Key)
		}
	}
	return 0, 0, activate.ErrNotRunning
}

// portsOf returns the ports of the container whose main process is pid.
func (i *instances) portsOf(r state.Instance, pid int) health.Ports {
	ports := startup.Listeners(pid)
	ports.Declared = declaredPorts(r)
	image, _ := process.ImageConfig(filepath.Join(i.cfg.Packages, r.Spec.Package)) // the start reports the error
	for _, port := range image.Ports {
		digits, _, _ := strings.Cut(port, "/")
		if n, err := strconv.Atoi(digits); err == nil {
			ports.Exposed = append(ports.Exposed, n)
		}
	}
	return ports
}

// declaredPorts returns the numbers that the ports of the model have inside a container.
func declaredPorts(r state.Instance) (numbers []int) {
	inside := r.Spec.Launch.OwnPorts()
	for name, number := range r.Spec.Ports {
		numbers = append(numbers, cmp.Or(inside[name], number))
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// survey answers a visit of everyPort.
func (i *instances) survey(ctx context.Context, r state.Instance) health.Answer {
	pid, _, err := i.mainProcess(ctx, r)
	if err != nil || !r.Spec.Launch.Container.HasGateway() {
		return health.Answer{}
	}
	return health.Answer{Reception: health.Served, Ports: new(i.portsOf(r, pid))}
}

// portsBefore returns the ports of the version that a person replaces with r; zero if they are not known.
func (a *Agent) portsBefore(ctx context.Context, s *state.State, r state.Instance) health.Ports {
	if rule := health.PortRuleOf(s, r); rule != health.PortsRequired && rule != health.PortsReported {
		return health.Ports{}
	}
	return portsIn(a.baseline(ctx, s, r, state.Visit{Port: everyPort}))
}

func portsIn(answer health.Answer) health.Ports { return *cmp.Or(answer.Ports, &health.Ports{}) }

// awaitFirstPorts waits for the ports without which a container gets no traffic.
func (a *Agent) awaitFirstPorts(ctx context.Context, s *state.State, r state.Instance) error {
	before := a.portsBefore(ctx, s, r)
	if health.PortRuleOf(s, r) == health.PortsAwaited && a.instances.healthOf(&r.InstanceSpec) == nil {
		asking, cancel := context.WithTimeout(ctx, surveyPatience)
		defer cancel()
		before = portsIn(a.visitPredecessor(asking, s, r, state.Visit{Port: everyPort}))
	}
	err := a.awaitPorts(ctx, s, r, before, func(now health.Ports) bool { return health.HoldsTraffic(a.cfg.Replica.State(), r, now) })
	if errors.Is(err, activate.ErrNotRunning) {
		return nil // its end is judged as that of any active instance
	}
	return err
}

// awaitLastPorts ends the trial of a container.
func (a *Agent) awaitLastPorts(ctx context.Context, s *state.State, r state.Instance) error {
	if !a.own.process(r.Key).Running { // it has done its work
		return nil
	}
	return a.awaitPorts(ctx, s, r, a.portsBefore(ctx, s, r), func(health.Ports) bool { return true })
}

// awaitPorts returns when the ports of a container are judged, or matter no longer. The error is worse if they fail it.
func (a *Agent) awaitPorts(ctx context.Context, s *state.State, r state.Instance, before health.Ports, matter func(health.Ports) bool) error {
	i, rule := a.instances, health.PortRuleOf(s, r)
	if rule == health.PortsIgnored {
		return nil
	}
	work, stop := i.watchProgress(ctx, r)
	defer stop()
	waiting := startWarning{r.Key, aboutWaiting}
	defer i.warnings.Delete(waiting)
	hasCheck := i.healthOf(&r.InstanceSpec) != nil
	for ; ctx.Err() == nil; wait.For(ctx, portPause) {
		pid, age, err := i.mainProcess(ctx, r)
		if err != nil {
			return err
		}
		now := i.portsOf(r, pid)
		v := health.JudgePorts(now, before, plan.StartWithin(r.InstanceSpec))
		switch {
		case v.Why == "" || !matter(now):
			return nil
		case hasCheck: // that is the author's word on when it is ready
		case age < v.Patience || v.Extends && work.overtime(ctx, age, v.Patience) > 0:
			if age >= slowStart {
				i.warnings.Store(waiting, fmt.Sprintf("not ready after %v: %s. The time limit is %v", slowStart, v.Why, v.Patience))
			}
			continue
		case v.Fails && rule == health.PortsRequired:
			return worse{fmt.Errorf("not ready within %v: %s%s; if the service is not meant to listen there, remove the port; if the service only needs more time, increase start_deadline", v.Patience, v.Why, work.outcome())}
		}
		if isLastLook := !r.Trial || r.Phase == state.Active; isLastLook && rule != health.PortsAwaited {
			i.warnOfPorts(r, before, v.Why)
		}
		return nil
	}
	return ctx.Err()
}

// warnOfPorts gives an instance a warning that lasts until its ports are open.
func (i *instances) warnOfPorts(r state.Instance, before health.Ports, why string) {
	i.cfg.emit("warning", r.InstanceSpec, "%s", why)
	i.warnings.Store(startWarning{r.Key, aboutPorts}, liveWarning(func(pid int) string {
		return health.JudgePorts(i.portsOf(r, pid), before, 0).Why
	}))
}
