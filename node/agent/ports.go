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
	"github.com/isonomia-mesh/isonomia/node/agent/startup"
)

// This file compares the listening ports of a new container with those of the previous version. health.JudgePorts makes the decision.

const (
	// listAllPortsWildcard, as the port of a test request, asks on which ports a container listens. Nodes of earlier releases give no answer.
	listAllPortsWildcard = "*"
	portPollInterval     = 100 * time.Millisecond
	// portQueryTimeout limits how long a previous version on an unresponsive node can delay a restart or a move.
	portQueryTimeout = time.Second
)

// mainProcess returns the pid and age of an instance's main process. It asks the process supervisor, as the last observation may be too old.
func (i *instances) mainProcess(ctx context.Context, r state.Instance) (pid int, age time.Duration, err error) {
	if programs, ok := moduleAs[*process.Module](i.modules, r.Spec.Type); ok {
		return programs.MainProcess(ctx, r.Key)
	}
	return 0, 0, activate.ErrNotRunning
}

func (i *instances) listeningPortsOf(r state.Instance, pid int) health.Ports {
	ports := startup.Listeners(pid)
	ports.Declared = declaredPorts(r)
	image, _ := process.ImageConfig(filepath.Join(i.cfg.Packages, r.Spec.Package)) // an unreadable image is reported by the instance's start, so the error is ignored here
	for _, port := range image.Ports {
		digits, _, _ := strings.Cut(port, "/")
		if n, err := strconv.Atoi(digits); err == nil {
			ports.Exposed = append(ports.Exposed, n)
		}
	}
	return ports
}

func declaredPorts(r state.Instance) (numbers []int) {
	inside := r.Spec.Launch.OwnPorts()
	for name, number := range r.Spec.Ports {
		numbers = append(numbers, cmp.Or(inside[name], number))
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// answerPortQuery returns the ports on which a container listens, in answer to a test request for listAllPortsWildcard.
func (i *instances) answerPortQuery(ctx context.Context, r state.Instance) health.Answer {
	pid, _, err := i.mainProcess(ctx, r)
	if err != nil || !r.Spec.Launch.Container.HasGateway() {
		return health.Answer{}
	}
	return health.Answer{Reception: health.Served, Ports: new(i.listeningPortsOf(r, pid))}
}

// previousVersionPorts returns the ports of the version that r replaces in a user's deployment, or the zero value if they are unknown.
func (a *Agent) previousVersionPorts(ctx context.Context, s *state.State, r state.Instance) health.Ports {
	if rule := health.PortRuleOf(s, r); rule != health.PortsRequired && rule != health.PortsReported {
		return health.Ports{}
	}
	return portsInAnswer(a.previousVersionResponse(ctx, s, r, state.Visit{Port: listAllPortsWildcard}))
}

func portsInAnswer(answer health.Answer) health.Ports { return *cmp.Or(answer.Ports, &health.Ports{}) }

// awaitPortsBeforeTraffic waits until a starting container listens on the ports that it needs before it may get traffic.
func (a *Agent) awaitPortsBeforeTraffic(ctx context.Context, s *state.State, r state.Instance) error {
	before := a.previousVersionPorts(ctx, s, r)
	if health.PortRuleOf(s, r) == health.PortsAwaited && a.instances.healthCheckOf(&r.InstanceSpec) == nil {
		asking, cancel := context.WithTimeout(ctx, portQueryTimeout)
		defer cancel()
		before = portsInAnswer(a.probePreviousVersion(asking, s, r, state.Visit{Port: listAllPortsWildcard}))
	}
	err := a.awaitPorts(ctx, s, r, before, func(now health.Ports) bool { return health.HoldsTraffic(a.cfg.Replica.State(), r, now) })
	if errors.Is(err, activate.ErrNotRunning) {
		return nil // the program's exit is handled like that of any active instance
	}
	return err
}

// checkPortsAfterObservation checks a container's listening ports a last time, at the end of an update's observation period.
func (a *Agent) checkPortsAfterObservation(ctx context.Context, s *state.State, r state.Instance) error {
	if !a.own.process(r.Key).Running { // the process has finished its work
		return nil
	}
	return a.awaitPorts(ctx, s, r, a.previousVersionPorts(ctx, s, r), func(health.Ports) bool { return true })
}

// awaitPorts waits until a container's ports can be judged, or matter returns false. It returns a regressionError if required ports never open.
func (a *Agent) awaitPorts(ctx context.Context, s *state.State, r state.Instance, before health.Ports, matter func(health.Ports) bool) error {
	i, rule := a.instances, health.PortRuleOf(s, r)
	if rule == health.PortsIgnored {
		return nil
	}
	work, stop := i.watchStartupProgress(ctx, r)
	defer stop()
	waiting := startWarning{r.Key, topicWaiting}
	defer i.warnings.Delete(waiting)
	hasCheck := i.healthCheckOf(&r.InstanceSpec) != nil
	for ; ctx.Err() == nil; wait.For(ctx, portPollInterval) {
		pid, age, err := i.mainProcess(ctx, r)
		if err != nil {
			return err
		}
		now := i.listeningPortsOf(r, pid)
		v := health.JudgePorts(now, before, plan.StartWithin(r.InstanceSpec))
		switch {
		case v.Why == "" || !matter(now):
			return nil
		case hasCheck: // the service's own health check decides when it is ready
		case age < v.Patience || v.Extends && work.extraStartTime(ctx, age, v.Patience) > 0:
			if age >= slowStartThreshold {
				i.warnings.Store(waiting, fmt.Sprintf("not ready after %v: %s. The time limit is %v", slowStartThreshold, v.Why, v.Patience))
			}
			continue
		case v.Fails && rule == health.PortsRequired:
			return regressionError{fmt.Errorf("not ready within %v: %s%s; if the service is not meant to listen there, remove the port; if the service only needs more time, increase start_deadline", v.Patience, v.Why, work.failureDetail())}
		}
		if isLastLook := !r.Trial || r.Phase == state.Active; isLastLook && rule != health.PortsAwaited {
			i.warnOfUnopenedPorts(r, before, v.Why)
		}
		return nil
	}
	return ctx.Err()
}

// warnOfUnopenedPorts gives an instance a warning that lasts until its ports are open.
func (i *instances) warnOfUnopenedPorts(r state.Instance, before health.Ports, why string) {
	i.cfg.emit("warning", r.InstanceSpec, "%s", why)
	i.warnings.Store(startWarning{r.Key, topicPorts}, liveWarning(func(pid int) string {
		return health.JudgePorts(i.listeningPortsOf(r, pid), before, 0).Why
	}))
}
