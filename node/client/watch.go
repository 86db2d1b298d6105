package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Watch waits for the end of a deployment, also through a change of leader or a restart of the node, and returns the last
// event. The error is nil if the deployment worked, and a *ServiceError if an instance made it fail. After a failure
// Watch waits until what ran before is back.
func (c *Client) Watch(ctx context.Context, d *Deployment) (api.WatchEvent, error) {
	if d.Kind == api.KindRun && len(d.Services) > 0 {
		return c.watchRun(ctx, d)
	}
	defer c.noteTransfers(ctx, d.System)()
	w := &watcher{Client: c, d: d}
	if err := w.stream(ctx); err != nil {
		return w.last, cmp.Or(ctx.Err(), err)
	}
	if len(d.Services) > 0 {
		return w.last, w.adjustmentError()
	}
	return w.last, w.outcomeError()
}

// watcher is one call of Watch.
type watcher struct {
	*Client
	d      *Deployment
	last   api.WatchEvent
	failed *api.Instance // the newest that gave up; it may be gone from the status by the time the outcome is known
}

// stream reads events until the last one, and reconnects when the connection breaks.
func (w *watcher) stream(ctx context.Context) (err error) {
	for broken, again := false, w.newRetry(watchPatience); ; broken = true {
		for ev, watchErr := range w.API.Watch(ctx, w.d.System, w.d.Intent) {
			if err = watchErr; err != nil {
				break
			}
			if broken {
				w.note("The node is responding again.")
			}
			broken, again = false, w.newRetry(watchPatience)
			if w.observe(ev) {
				return nil
			}
		}
		if !isTransient(err) {
			return err
		}
		if !broken && ctx.Err() == nil {
			w.note(asAPIError(err).Message + "; trying again. The deployment continues in the cluster.")
		}
		if !again.wait(ctx) {
			return amended(err, "; the deployment continues in the cluster", "watch from another node: isonomia status --node SOCKET")
		}
	}
}

// observe reports whether an event is the last one.
func (w *watcher) observe(ev api.WatchEvent) bool {
	over := ev.Done || w.d.Until != nil && w.d.Until(ev)
	if len(w.d.Services) > 0 {
		ev.Status = onlyThese(ev.Status, w.d.Services)
		enough, _ := adjusted(ev.Status, w.d.Generation)
		over = over || enough
	}
	for i := range ev.Status.Instances {
		if in := &ev.Status.Instances[i]; in.Phase == api.PhaseFailed || in.Phase == api.PhaseLost && w.failed == nil {
			w.failed = in
		}
	}
	w.last = ev
	notify(w.Progress.Status, ev)
	return over
}

// onlyThese narrows a status to some services.
func onlyThese(s api.Status, services []string) api.Status {
	s.Instances = slices.DeleteFunc(slices.Clone(s.Instances), func(in api.Instance) bool { return !slices.Contains(services, in.Service) })
	s.Services = slices.DeleteFunc(slices.Clone(s.Services), func(svc api.ServiceStatus) bool { return !slices.Contains(services, svc.Name) })
	s.Progress = s.Assessed().Progress
	return s
}

// adjusted reports whether all services in s have settled in generation, or an instance has failed. It also returns that one.
func adjusted(s api.Status, generation uint64) (over bool, failed *api.Instance) {
	if s.Generation < generation {
		return false, nil
	}
	if i := slices.IndexFunc(s.Instances, func(in api.Instance) bool { return in.Phase == api.PhaseFailed && !in.Obsolete }); i >= 0 {
		return true, &s.Instances[i]
	}
	return !slices.ContainsFunc(s.Services, func(svc api.ServiceStatus) bool { return !svc.Settled }), nil
}

func (w *watcher) adjustmentError() error {
	_, failed := adjusted(w.last.Status, w.d.Generation)
	if failed == nil {
		return nil
	}
	if failed.Container == types.Job {
		return failure(failed, api.CodeFailed, "the job failed", "")
	}
	what := fmt.Sprintf("the new instance of %s does not work, and is being retried", failed.Service)
	if slices.ContainsFunc(w.last.Status.Instances, func(in api.Instance) bool { return in.Service == failed.Service && in.Phase == api.PhaseActive }) {
		what += "; the old instance keeps running"
	}
	return failure(failed, api.CodeFailed, what, "")
}

func (w *watcher) outcomeError() error {
	last, kind := w.last, cmp.Or(w.d.Kind, api.KindDeploy)
	switch last.Outcome {
	case api.OutcomeSettled:
		return nil
	case api.OutcomeRolledBack:
		if last.Status.Outcome == api.OutcomeStuck {
			last.Why = strings.TrimPrefix(last.Why+"; the rollback is stuck too, and is being retried", "; ")
		}
		if last.Service != "" { // it may have disappeared before any status showed it
			w.failed = &api.Instance{Service: last.Service, Node: last.Node, Output: last.Output}
		}
		return withWayBack(failure(w.failed, api.CodeRolledBack, kind+" was rolled back", last.Why), last.WayBack)
	case api.OutcomeAborted:
		return &api.Error{Code: api.CodeAborted, Message: reasoned("the "+kind+" was aborted", last.Why), Hint: last.WayBack}
	case api.OutcomeSuperseded:
		return &api.Error{Code: api.CodeConflict, Message: reasoned("another deployment replaced this one", last.Why), Hint: "see isonomia history"}
	case api.OutcomeStuck:
		return failure(w.failed, api.CodeFailed, kind+" is stuck, and is being retried", last.Why)
	}
	return &api.Error{Code: api.CodeFailed, Message: reasoned("the "+kind+" ended as "+last.Outcome, last.Why)}
}

func withWayBack(err error, wayBack string) error {
	if e, ok := errors.AsType[*api.Error](err); ok && wayBack != "" {
		e.Hint += "; " + wayBack
	}
	return err
}

// failure returns the error of a deployment. in is the instance that failed, or nil.
func failure(in *api.Instance, code, what, why string) error {
	if in == nil {
		return &api.Error{Code: code, Message: reasoned(what, why), Hint: "see isonomia history, and isonomia events"}
	}
	return &ServiceError{Service: in.Service, Node: in.Node, Output: in.Output,
		Err: api.Error{Code: code, Message: reasoned(what, cmp.Or(why, in.Reason)), Where: in.Service + " on " + in.Node, Hint: "see isonomia logs " + in.Service}}
}
