package health

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// maxAlertsPerNotice keeps a webhook's body below the 1 MB that servers commonly accept.
const maxAlertsPerNotice = 200

// Notice is one notification about alerts, to be sent to one receiver.
type Notice struct {
	ID       string // a hash of the content, so that all nodes give the same notice the same id
	Receiver state.Receiver
	Alerts   []state.Alert // firing alerts first, by severity; empty for a heartbeat
	Reminder bool          // the notice only repeats alerts that were sent before
}

// Due returns the notice to send to a receiver now, if any. last is when this node last reached the receiver, or zero if it never has.
func (al Alerting) Due(r state.Receiver, last time.Time) (n Notice, due bool) {
	timing := AlertTiming(al.State)
	switch {
	case r.Muted:
		return Notice{}, false
	case r.Kind == state.ReceiverHeartbeat:
		return Notice{Receiver: r}, al.hasElapsed(last, timing.Heartbeat) && len(al.StopsHeartbeat(r)) == 0
	}
	news, known := al.newAndKnownAlerts(r)
	round, remind := al.isReminderDue(r, known, last)
	ripe := slices.ContainsFunc(news, func(a state.Alert) bool {
		return al.hasElapsed(laterTime(a.Fired, a.Resolved), timing.Group+al.Standby)
	})
	if !ripe && !remind {
		return Notice{}, false
	}
	n = Notice{Receiver: r, Alerts: news, Reminder: len(news) == 0}
	if remind {
		n.Alerts = append(n.Alerts, known...)
	}
	if r.Kind != state.ReceiverAlertmanager {
		n.Alerts = n.Alerts[:min(len(n.Alerts), maxAlertsPerNotice)]
	}
	parts := []string{r.Name, strconv.FormatInt(round, 10)}
	for _, a := range n.Alerts {
		parts = append(parts, a.ID, a.Severity, strconv.FormatInt(a.Fired.UnixNano(), 10), strconv.FormatBool(a.Firing()))
	}
	n.ID = hashStrings(parts...)
	slices.SortStableFunc(n.Alerts, compareFiringFirst)
	return n, true
}

// newAndKnownAlerts returns the alerts that a receiver has not been told yet (news), and the firing alerts that it may be reminded of (known).
func (al Alerting) newAndKnownAlerts(r state.Receiver) (news, known []state.Alert) {
	for _, a := range al.State.Alerts.All() {
		switch d, noted := a.Deliveries[r.Name]; {
		case !noted:
		case !a.Firing():
			news = append(news, a)
		case d == state.DeliveryDone && r.Kind == state.ReceiverAlertmanager: // Alertmanager treats an alert as resolved unless it is resent
			known = append(known, a)
		case !al.matchesReceiverFilters(r, a) || al.SilenceOf(a) != "":
		case d == state.DeliveryOwed:
			news = append(news, a)
		default:
			known = append(known, a)
		}
	}
	slices.SortFunc(news, compareFiringFirst)
	slices.SortFunc(known, compareFiringFirst)
	return news, known
}

// isReminderDue reports whether a reminder is due, and its sequence number. Reminders fall on multiples of Repeat after the oldest alert fired, so a
// new leader can compute their times without a log entry for each.
func (al Alerting) isReminderDue(r state.Receiver, known []state.Alert, last time.Time) (round int64, due bool) {
	timing := AlertTiming(al.State)
	switch {
	case len(known) == 0 || al.Standby > 0:
		return 0, false
	case r.Kind == state.ReceiverAlertmanager:
		return 0, al.hasElapsed(last, timing.Heartbeat)
	}
	oldest := slices.MinFunc(known, func(a, b state.Alert) int { return a.Fired.Compare(b.Fired) }).Fired
	roundAt := func(t time.Time) int64 { return int64(t.Sub(oldest) / timing.Repeat) }
	round = roundAt(al.Now)
	if round > roundAt(laterTime(last, al.Watching)) || round > max(0, roundAt(last)) && r.Failure.Reason != "" { // a previous leader may have failed to deliver this reminder
		return round, true
	}
	return 0, false
}

func compareFiringFirst(a, b state.Alert) int {
	switch {
	case a.Firing() == b.Firing():
		return cmp.Or(cmp.Compare(severityRank(a.Severity), severityRank(b.Severity)), cmp.Compare(a.System, b.System), cmp.Compare(a.Service, b.Service),
			cmp.Compare(a.Node, b.Node), cmp.Compare(a.ID, b.ID))
	case a.Firing():
		return -1
	}
	return 1
}

// StopsHeartbeat returns the ids of the alerts that suspend the calls to a heartbeat receiver. A silenced alert does so only if it is critical.
// Alerts about failing heartbeats do not, or a heartbeat could never recover.
func (al Alerting) StopsHeartbeat(r state.Receiver) (ids []string) {
	for id, a := range al.State.Alerts.All() {
		ofHeartbeat := Code(a.Code) == ReceiverFailing && al.State.Receivers.At(a.Subject).Kind == state.ReceiverHeartbeat
		accepted := Severity(a.Severity) != Critical && al.SilenceOf(a) != ""
		if (a.Firing() || a.Gone.IsZero()) && al.matchesReceiverFilters(r, a) && !ofHeartbeat && !accepted {
			ids = append(ids, id)
		}
	}
	return ids
}

// Delivered returns the command that records an attempt to send a notice. failure is "" if the receiver accepted the notice.
func (al Alerting) Delivered(n Notice, failure string) (change state.RecordAlerts) {
	r, ok := al.State.Receivers.Get(n.Receiver.Name)
	switch {
	case !ok || r.Muted || !r.At.Equal(n.Receiver.At): // the receiver was changed while the notice was being sent
		return change
	case failure != "":
		if r.Failure.Reason == "" {
			change.Failures = map[string]state.ReceiverFailure{r.Name: {Reason: PlainText(failure, maxAlertTextBytes), Since: al.Now}}
		}
		return change
	case r.Failure.Reason != "":
		change.Failures = map[string]state.ReceiverFailure{r.Name: {}}
	}
	for _, sent := range n.Alerts {
		a := al.State.Alerts.At(sent.ID)
		switch d, noted := a.Deliveries[r.Name]; {
		case !noted || !a.Fired.Equal(sent.Fired) || a.Severity != sent.Severity:
		case !sent.Firing():
			a.Deliveries = maps.Clone(a.Deliveries)
			delete(a.Deliveries, r.Name)
			change.Set = append(change.Set, a)
		case d == state.DeliveryOwed:
			change.Set = append(change.Set, withDelivery(a, r.Name, state.DeliveryDone))
		}
	}
	return change
}

// PartlyDelivered is like Delivered, for an email that reached some of a receiver's addresses and was permanently refused by the others.
func (al Alerting) PartlyDelivered(n Notice, failure string) state.RecordAlerts {
	change := al.Delivered(n, "")
	change.Failures = al.Delivered(n, failure).Failures
	return change
}

func (e *problemChecker) checkAlertReceivers() {
	for name, r := range e.s.Receivers.All() {
		if r.Muted {
			e.addProblem(Problem{Code: ReceiverMuted, Subject: name, Message: "the receiver " + name + " is muted, so no alerts are sent to it", Hint: "isonomia alerts receiver unmute " + name})
		} else if r.Failure.Reason != "" {
			e.addProblem(Problem{Code: ReceiverFailing, Subject: name, Since: r.Failure.Since, Hint: "isonomia alerts test " + name,
				Message: withReason("alert deliveries to the receiver "+name+" fail", r.Failure.Reason)})
		}
	}
}
