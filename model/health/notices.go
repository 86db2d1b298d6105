package health

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// maxPerNotice keeps a webhook's body below the megabyte that servers commonly accept.
const maxPerNotice = 200

// Notice is one message to one receiver.
type Notice struct {
	ID       string // the same whenever the same is said, by whichever node
	Receiver state.Receiver
	Alerts   []state.Alert // firing ones first, by urgency; none for a heartbeat
	Reminder bool          // nothing in it is new
}

// Due returns what a receiver is to be told now. last is when this node last reached it; zero if never.
func (al Alerting) Due(r state.Receiver, last time.Time) (n Notice, due bool) {
	timing := AlertTiming(al.State)
	switch {
	case r.Muted:
		return Notice{}, false
	case r.Kind == state.ReceiverHeartbeat:
		return Notice{Receiver: r}, al.passed(last, timing.Heartbeat) && len(al.StopsHeartbeat(r)) == 0
	}
	news, known := al.newsFor(r)
	round, remind := al.reminder(r, known, last)
	ripe := slices.ContainsFunc(news, func(a state.Alert) bool { return al.passed(latest(a.Fired, a.Resolved), timing.Group+al.Standby) })
	if !ripe && !remind {
		return Notice{}, false
	}
	n = Notice{Receiver: r, Alerts: news, Reminder: len(news) == 0}
	if remind {
		n.Alerts = append(n.Alerts, known...)
	}
	if r.Kind != state.ReceiverAlertmanager {
		n.Alerts = n.Alerts[:min(len(n.Alerts), maxPerNotice)]
	}
	parts := []string{r.Name, strconv.FormatInt(round, 10)}
	for _, a := range n.Alerts {
		parts = append(parts, a.ID, a.Severity, strconv.FormatInt(a.Fired.UnixNano(), 10), strconv.FormatBool(a.Firing()))
	}
	n.ID = digest(parts...)
	slices.SortStableFunc(n.Alerts, firingFirst)
	return n, true
}

// newsFor returns the alerts that a receiver is owed, and the firing ones that it may be reminded of.
func (al Alerting) newsFor(r state.Receiver) (news, known []state.Alert) {
	for _, a := range al.State.Alerts.All() {
		switch d, noted := a.Deliveries[r.Name]; {
		case !noted:
		case !a.Firing():
			news = append(news, a)
		case d == state.DeliveryDone && r.Kind == state.ReceiverAlertmanager: // it takes an alert that is not resent for resolved
			known = append(known, a)
		case !wants(r, a) || al.SilenceOf(a) != "":
		case d == state.DeliveryOwed:
			news = append(news, a)
		default:
			known = append(known, a)
		}
	}
	slices.SortFunc(news, firingFirst)
	slices.SortFunc(known, firingFirst)
	return news, known
}

// reminder reports whether a reminder is due, and its number. Reminders fall on multiples of Repeat after the oldest
// alert, so a new leader knows their times without a log entry for each.
func (al Alerting) reminder(r state.Receiver, known []state.Alert, last time.Time) (round int64, due bool) {
	timing := AlertTiming(al.State)
	switch {
	case len(known) == 0 || al.Standby > 0:
		return 0, false
	case r.Kind == state.ReceiverAlertmanager:
		return 0, al.passed(last, timing.Heartbeat)
	}
	oldest := slices.MinFunc(known, func(a, b state.Alert) int { return a.Fired.Compare(b.Fired) }).Fired
	roundAt := func(t time.Time) int64 { return int64(t.Sub(oldest) / timing.Repeat) }
	round = roundAt(al.Now)
	if round > roundAt(latest(last, al.Watching)) || round > max(0, roundAt(last)) && r.Failure.Reason != "" { // an earlier leader may have failed with it
		return round, true
	}
	return 0, false
}

func firingFirst(a, b state.Alert) int {
	switch {
	case a.Firing() == b.Firing():
		return cmp.Or(cmp.Compare(urgency(a.Severity), urgency(b.Severity)), cmp.Compare(a.System, b.System), cmp.Compare(a.Service, b.Service),
			cmp.Compare(a.Node, b.Node), cmp.Compare(a.ID, b.ID))
	case a.Firing():
		return -1
	}
	return 1
}

// StopsHeartbeat returns the ids of the alerts that keep a heartbeat from being called. A silenced one does only if it is critical.
// Failing heartbeats do not, or they could never recover.
func (al Alerting) StopsHeartbeat(r state.Receiver) (ids []string) {
	for id, a := range al.State.Alerts.All() {
		ofHeartbeat := Code(a.Code) == ReceiverFailing && al.State.Receivers.At(a.Subject).Kind == state.ReceiverHeartbeat
		accepted := Severity(a.Severity) != Critical && al.SilenceOf(a) != ""
		if (a.Firing() || a.Gone.IsZero()) && wants(r, a) && !ofHeartbeat && !accepted {
			ids = append(ids, id)
		}
	}
	return ids
}

// Delivered returns what an attempt changes in State. failure is "" if the receiver took the notice.
func (al Alerting) Delivered(n Notice, failure string) (change state.RecordAlerts) {
	r, ok := al.State.Receivers.Get(n.Receiver.Name)
	switch {
	case !ok || r.Muted || !r.At.Equal(n.Receiver.At): // changed meanwhile
		return change
	case failure != "":
		if r.Failure.Reason == "" {
			change.Failures = map[string]state.ReceiverFailure{r.Name: {Reason: PlainText(failure, maxAlertText), Since: al.Now}}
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

// PartlyDelivered is Delivered for a notice that some of a receiver's mailboxes have got, and the others refuse for good.
func (al Alerting) PartlyDelivered(n Notice, failure string) state.RecordAlerts {
	change := al.Delivered(n, "")
	change.Failures = al.Delivered(n, failure).Failures
	return change
}

func (e *examination) checkReceivers() {
	for name, r := range e.s.Receivers.All() {
		if r.Muted {
			e.add(Problem{Code: ReceiverMuted, Subject: name, Message: "the receiver " + name + " is muted, so no alerts are sent to it", Hint: "isonomia alerts receiver unmute " + name})
		} else if r.Failure.Reason != "" {
			e.add(Problem{Code: ReceiverFailing, Subject: name, Since: r.Failure.Since, Hint: "isonomia alerts test " + name,
				Message: withReason("alert deliveries to the receiver "+name+" fail", r.Failure.Reason)})
		}
	}
}
