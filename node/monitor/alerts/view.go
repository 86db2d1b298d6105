package alerts

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/view"
)

const notificationVersion = 1

func toAPIAlert(s *state.State, a state.Alert) api.Alert {
	out := api.Alert{ID: a.ID, Status: api.AlertResolved, Subject: a.Subject, Resolved: a.Resolved.UTC(), Flapping: health.Flapping(a),
		Code: a.Code, Severity: a.Severity, System: a.System, Service: a.Service, Node: a.Node, Since: a.Started.UTC(),
		Message: view.Prepare(s, a.System, a.Message), Hint: view.Prepare(s, a.System, a.Hint)}
	if a.Firing() {
		out.Status = api.AlertFiring
	}
	return out
}

// problemCheckResult holds the problems that one check has found. State has only the messages from when the alerts fired, and no causes.
type problemCheckResult struct {
	alerts []state.Alert // the problems in the form of alerts; see health.AlertsOf
	byID   map[string]state.Alert
	causes map[string]string // the id of each alert's root cause, by alert id
	// hintSystems has, by node name, the system to name in the hint of that node's problem. State omits it, since every user may read a node's alert.
	hintSystems map[string]string
}

func newProblemCheckResult(s *state.State, problems []health.Problem) problemCheckResult {
	l := problemCheckResult{alerts: health.AlertsOf(s, problems), byID: map[string]state.Alert{}, causes: health.CausesOf(s, problems), hintSystems: map[string]string{}}
	for _, p := range problems {
		if p.HintSystem != "" {
			l.hintSystems[p.Node] = p.HintSystem
		}
	}
	for _, a := range l.alerts {
		l.byID[a.ID] = a
	}
	return l
}

// toAPIAlertForUser is toAPIAlert for a user who may see only some systems. For a dead node, it adds a visible system to the hint's recovery command.
func (l problemCheckResult) toAPIAlertForUser(s *state.State, a state.Alert, visible func(system string) bool) api.Alert {
	shown := toAPIAlert(s, a)
	if system := l.hintSystems[a.Node]; health.Code(a.Code) == health.NodeDown && system != "" && visible(system) {
		shown.Hint = view.Prepare(s, system, a.Hint)
	}
	return shown
}

func (l problemCheckResult) rootCauseOf(s *state.State, id string, visible func(system string) bool) *api.Problem {
	cause, ok := l.byID[l.causes[id]]
	if !ok {
		return nil
	}
	if known := s.Alerts.At(cause.ID); known.Firing() {
		cause.Started = known.Started
	}
	return new(l.toAPIAlertForUser(s, cause, visible).Problem)
}

func buildNotification(s *state.State, notice health.Notice, present problemCheckResult) api.Notification {
	n := api.Notification{Version: notificationVersion, ID: notice.ID, Cluster: s.Cluster.ID, Receiver: notice.Receiver.Name, Status: api.AlertResolved, Reminder: notice.Reminder}
	visible := func(system string) bool {
		return len(notice.Receiver.Systems) == 0 || slices.Contains(notice.Receiver.Systems, system)
	}
	for _, a := range notice.Alerts {
		var cause *api.Problem
		if a.Firing() {
			n.Status = api.AlertFiring
			a.Message = cmp.Or(present.byID[a.ID].Message, a.Message)
			a.Hint = cmp.Or(present.byID[a.ID].Hint, a.Hint)
			cause = present.rootCauseOf(s, a.ID, visible)
		}
		shown := present.toAPIAlertForUser(s, a, visible)
		shown.Cause = cause
		n.Alerts = append(n.Alerts, shown)
	}
	return n
}

func toAPISilence(s state.Silence) api.Silence {
	return api.Silence{ID: s.ID, Until: s.Until.UTC(), Why: s.Why, By: s.By,
		Alert: s.Alert, Code: s.Code, System: s.System, Service: s.Service, Node: s.Node}
}

// List returns the alert settings, and the alerts and silences that concern the cluster or a system that the caller may see.
func (a *Alerter) List(ctx context.Context, visible func(system string) bool) api.Alerts {
	s := *a.cfg.Known()
	if kept := a.outage.Load(); kept != nil {
		s.Alerts = s.Alerts.Set(kept.ID, *kept)
	}
	seen := a.cfg.Observe(ctx, &s, minObserveTimeout)
	al := health.Alerting{State: &s, Now: seen.Now}
	out := api.Alerts{Receivers: []api.Receiver{}, Silences: []api.Silence{}, Timing: api.AlertTiming(health.AlertTiming(&s))}
	out.Alerts = slices.DeleteFunc(listAlerts(al, health.Problems(&s, seen), visible), func(a api.Alert) bool { return !visible(a.System) })
	for _, r := range s.Receivers.All() {
		out.Receivers = append(out.Receivers, api.Receiver{Name: r.Name, Kind: string(r.Kind), Severity: r.Severity, Systems: r.Systems, Muted: r.Muted, By: r.By, At: r.At,
			Failure: r.Failure.Reason, FailingSince: r.Failure.Since, Stopped: r.Kind == state.ReceiverHeartbeat && (seen.Leader == "" || len(al.StopsHeartbeat(r)) > 0)})
	}
	for _, silence := range s.Silences.All() {
		if al.Now.Before(silence.Until) && visible(silence.System) {
			out.Silences = append(out.Silences, toAPISilence(silence))
		}
	}
	return out
}

// listAlerts returns the current problems, followed by the ended alerts whose resolution has not reached every receiver.
func listAlerts(al health.Alerting, problems []health.Problem, visible func(system string) bool) []api.Alert {
	list, listed := []api.Alert{}, map[string]bool{}
	present := newProblemCheckResult(al.State, problems)
	for _, p := range present.alerts {
		if a := al.State.Alerts.At(p.ID); a.Firing() {
			p.Started, p.Fired, p.Appearances, p.Deliveries = a.Started, a.Fired, a.Appearances, a.Deliveries
		} else if p.Started.IsZero() && a.Gone.IsZero() {
			p.Started = a.Came
		}
		shown := withDeliveryStatus(al, p, present.toAPIAlertForUser(al.State, p, visible))
		shown.Cause = present.rootCauseOf(al.State, p.ID, visible)
		list, listed[p.ID] = append(list, shown), true
	}
	for id, a := range al.State.Alerts.All() {
		if !listed[id] && (a.Firing() || len(a.Deliveries) > 0) {
			list = append(list, withDeliveryStatus(al, a, toAPIAlert(al.State, a)))
		}
	}
	return list
}

func withDeliveryStatus(al health.Alerting, a state.Alert, out api.Alert) api.Alert {
	out.Silence = al.SilenceOf(a)
	if a.Fired.IsZero() {
		out.Status = api.AlertPending
	} else if a.Firing() && !a.Gone.IsZero() {
		out.Status = api.AlertClearing
	}
	for _, name := range slices.Sorted(maps.Keys(a.Deliveries)) {
		if a.Firing() && a.Deliveries[name] == state.DeliveryDone {
			out.Told = append(out.Told, name)
		} else {
			out.Owed = append(out.Owed, name)
		}
	}
	return out
}
