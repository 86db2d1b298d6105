package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Watch waits for a deployment to end, even across a leader change or a node restart, and returns the last event. The error is nil on success, and a
// *ServiceError if an instance caused the failure. After a failure, Watch also waits for the rollback.
func (c *Client) Watch(ctx context.Context, d *Deployment) (api.WatchEvent, error) {
	if d.Kind == api.KindRun && len(d.Services) > 0 {
		return c.watchJobRun(ctx, d)
	}
	defer c.reportTransfers(ctx, d.System)()
	reading, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	w := &deploymentWatcher{Client: c, d: d, giveUp: giveUp}
	defer w.limitWaitForNodes(nil)
	if err := w.readEvents(reading); err != nil {
		return w.last, cmp.Or(ctx.Err(), context.Cause(reading), err)
	}
	d.last = w.last.Status
	if len(d.Services) > 0 {
		return w.last, w.serviceChangeError()
	}
	err := w.outcomeError()
	if code := api.CodeOf(err); d.importsHostPaths && (err == nil || code == api.CodeRolledBack || code == api.CodeAborted) {
		err = cmp.Or(err, c.awaitEndOfTask(ctx, d.System))
	}
	return w.last, err
}

type deploymentWatcher struct {
	*Client
	d      *Deployment
	last   api.WatchEvent
	failed *api.Instance // the most recently failed instance, which may be gone from the status by the time the outcome is known

	giveUp    context.CancelCauseFunc
	nodeTimer *time.Timer // runs while the change needs nothing but nodes that are down
}

// limitWaitForNodes starts or stops the timer of Deployment.NodePatience. nodes are those that the change now waits for.
func (w *deploymentWatcher) limitWaitForNodes(nodes []string) {
	switch {
	case len(nodes) == 0 && w.nodeTimer != nil:
		w.nodeTimer.Stop()
		w.nodeTimer = nil
	case len(nodes) > 0 && w.nodeTimer == nil && w.d.NodePatience > 0:
		err := deadNodeError(w.d.Generation, nodes...)
		w.nodeTimer = time.AfterFunc(w.d.NodePatience, func() { w.giveUp(err) })
	}
}

func deadNodeError(generation uint64, nodes ...string) error {
	return &api.Error{Code: api.CodeFailed, Hint: "isonomia status says how to go on without that node; other services can be changed meanwhile",
		Message: fmt.Sprintf("generation %d cannot finish without node %s, which is down or unable to start services; it continues when that node is back", generation, strings.Join(nodes, ", "))}
}

// readEvents reads a deployment's events until the last one, and reconnects if the connection breaks.
func (w *deploymentWatcher) readEvents(ctx context.Context) (err error) {
	for broken, again := false, w.newBackoff(nodeReconnectTimeout); ; broken = true {
		for ev, watchErr := range w.API.Watch(ctx, w.d.System, w.d.Intent) {
			if err = watchErr; err != nil {
				break
			}
			if broken {
				w.showNote("The node is responding again.")
			}
			broken, again = false, w.newBackoff(nodeReconnectTimeout)
			if w.handleEvent(w.d.withSealedTexts(ev)) {
				return nil
			}
		}
		if !isTransient(err) {
			return err
		}
		if !broken && ctx.Err() == nil {
			w.showNote(asAPIError(err).Message + "; trying again. The deployment continues in the cluster.")
		}
		if !again.wait(ctx) {
			return amendError(err, "; the deployment continues in the cluster", "watch from another node: isonomia status --node SOCKET")
		}
	}
}

func (w *deploymentWatcher) handleEvent(ev api.WatchEvent) bool {
	over := ev.Done || w.d.Until != nil && w.d.Until(ev)
	if len(w.d.Services) > 0 {
		ev.Status = filterStatusByServices(ev.Status, w.d.Services)
		enough, failed := servicesSettled(ev.Status, w.d.Generation)
		mayBeRolledBack := failed != nil && !failed.Job && w.d.Kind == api.KindRestart && ev.Outcome == api.OutcomeRunning // the leader has yet to decide
		over = over || enough && !mayBeRolledBack || w.refusalIn(ev) != nil
	}
	for i := range ev.Status.Instances {
		if in := &ev.Status.Instances[i]; in.Phase == api.PhaseFailed || in.Phase == api.PhaseLost && w.failed == nil {
			w.failed = in
		}
	}
	w.last = ev
	w.limitWaitForNodes(ev.AwaitedNodes)
	callIfSet(w.Progress.Status, ev)
	return over
}

func filterStatusByServices(s api.Status, services []string) api.Status {
	s.Instances = slices.DeleteFunc(slices.Clone(s.Instances), func(in api.Instance) bool { return !slices.Contains(services, in.Service) })
	s.Services = slices.DeleteFunc(slices.Clone(s.Services), func(svc api.ServiceStatus) bool { return !slices.Contains(services, svc.Name) })
	s.Progress = s.Assessed().Progress
	return s
}

// servicesSettled reports whether all services in s have settled in generation, or an instance has failed. It returns that instance, if any.
func servicesSettled(s api.Status, generation uint64) (over bool, failed *api.Instance) {
	if s.Generation < generation {
		return false, nil
	}
	if i := slices.IndexFunc(s.Instances, func(in api.Instance) bool { return in.Phase == api.PhaseFailed && !in.Obsolete }); i >= 0 {
		return true, &s.Instances[i]
	}
	isOnTrial := slices.ContainsFunc(s.Instances, func(in api.Instance) bool { return in.OnTrial })
	return !isOnTrial && !slices.ContainsFunc(s.Services, func(svc api.ServiceStatus) bool { return !svc.Settled }), nil
}

// refusalIn returns an error if the watched change is a restart that was rolled back.
func (w *deploymentWatcher) refusalIn(ev api.WatchEvent) error {
	for _, refused := range ev.RefusedRestarts {
		if refused.Generation == w.d.Generation {
			return &api.Error{Code: api.CodeFailed, Message: appendReason("the restart was refused, and nothing was stopped", refused.Why), Hint: "see isonomia status"}
		}
	}
	return nil
}

func (w *deploymentWatcher) serviceChangeError() error {
	if err := w.refusalIn(w.last); err != nil {
		return err
	}
	over, failed := servicesSettled(w.last.Status, w.d.Generation)
	lost := slices.IndexFunc(w.last.Status.Instances, func(in api.Instance) bool { return in.Phase == api.PhaseLost && !in.Dispensable })
	switch endedWithout := !over && w.last.Done; {
	case endedWithout && lost >= 0:
		return deadNodeError(w.d.Generation, w.last.Status.Instances[lost].Node)
	case endedWithout && w.last.Status.Generation > w.d.Generation:
		return &api.Error{Code: api.CodeConflict, Message: "another deployment began before the " + w.d.Kind + " had finished", Hint: "see isonomia history"}
	case failed == nil:
		return nil
	}
	if failed.Container == types.Job {
		return deploymentError(failed, api.CodeFailed, "the job failed", "")
	}
	what := fmt.Sprintf("the new instance of %s does not work, and is being retried", failed.Service)
	if slices.ContainsFunc(w.last.Status.Instances, func(in api.Instance) bool { return in.Service == failed.Service && in.Phase == api.PhaseActive }) {
		what += "; the old instance keeps running"
	}
	return deploymentError(failed, api.CodeFailed, what, "")
}

func (w *deploymentWatcher) outcomeError() error {
	last, kind := w.last, cmp.Or(w.d.Kind, api.KindDeploy)
	switch last.Outcome {
	case api.OutcomeSettled:
		return nil
	case api.OutcomeRolledBack:
		if last.Status.Outcome == api.OutcomeStuck {
			last.Why = strings.TrimPrefix(last.Why+"; the rollback is stuck too, and is being retried", "; ")
		}
		if last.Service != "" { // the instance may have disappeared before any status showed it
			w.failed = &api.Instance{Service: last.Service, Label: last.Status.Labels[last.Service], Node: last.Node, Output: last.Output}
		}
		return withUndoHint(deploymentError(w.failed, api.CodeRolledBack, kind+" was rolled back", last.Why), last.WayBack)
	case api.OutcomeAborted:
		return &api.Error{Code: api.CodeAborted, Message: appendReason("the "+kind+" was aborted", last.Why), Hint: last.WayBack}
	case api.OutcomeSuperseded:
		return &api.Error{Code: api.CodeConflict, Message: appendReason("another deployment replaced this one", last.Why), Hint: "see isonomia history"}
	case api.OutcomeStuck:
		return deploymentError(w.failed, api.CodeFailed, kind+" is stuck, and is being retried", last.Why)
	}
	return &api.Error{Code: api.CodeFailed, Message: appendReason("the "+kind+" ended as "+last.Outcome, last.Why)}
}

func withUndoHint(err error, wayBack string) error {
	if e, ok := errors.AsType[*api.Error](err); ok && wayBack != "" {
		e.Hint += "; " + wayBack
	}
	return err
}

// deploymentError returns the error of a failed deployment. in is the instance that caused the failure, or nil.
func deploymentError(in *api.Instance, code, what, why string) error {
	if in == nil {
		return &api.Error{Code: code, Message: appendReason(what, why), Hint: "see isonomia history, and isonomia events"}
	}
	return &ServiceError{Service: in.Service, Node: in.Node, Output: in.Output,
		Err: api.Error{Code: code, Message: appendReason(what, cmp.Or(why, in.Reason)), Where: cmp.Or(in.Label, in.Service) + " on " + in.Node, Hint: "see isonomia logs " + in.Service}}
}

// dependentsByService returns, for each service, those that wait for it to start.
func dependentsByService(m *config.Model) map[string][]string {
	dependents := map[string][]string{}
	for _, svc := range m.Services {
		for _, needed := range slices.Concat(slices.Collect(maps.Values(svc.DependsOn)), svc.ActivatesAfter) {
			dependents[needed] = append(dependents[needed], svc.Name)
		}
	}
	return dependents
}

// newPartialStartCheck returns a predicate that ends the watch of a deployment that is not rolled back, once a service has failed and all services
// that do not depend on it are running. The cluster retries failed services forever.
func newPartialStartCheck(dependents map[string][]string) func(api.WatchEvent) bool {
	blocked := map[string]bool{}
	var block func(service string)
	block = func(service string) {
		if blocked[service] {
			return
		}
		blocked[service] = true
		for _, dependent := range dependents[service] {
			block(dependent)
		}
	}
	return func(ev api.WatchEvent) bool {
		for _, in := range ev.Status.Instances {
			// A failed instance may have been started again between two events.
			if !in.Obsolete && (in.Phase == api.PhaseFailed || in.NoDeadline || ev.Outcome == api.OutcomeStuck && in.Retried && in.Phase != api.PhaseActive) {
				block(in.Service)
			}
		}
		isUnderWay := func(svc api.ServiceStatus) bool { return !svc.Settled && !blocked[svc.Name] }
		return ev.Outcome == api.OutcomeStuck && !slices.ContainsFunc(ev.Status.Services, isUnderWay)
	}
}
