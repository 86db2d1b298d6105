package health

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	flapAppearances = 3                  // from which a problem counts as flapping
	owedFor         = 7 * 24 * time.Hour // after which a receiver no longer learns of a resolved alert
	maxAlertText    = 800                // bytes of a message or a hint
)

// AlertTiming returns the times that hold in a cluster.
func AlertTiming(s *state.State) state.AlertTiming {
	return cmp.Or(s.Cluster.AlertTiming, state.AlertTiming{Check: 15 * time.Second, Delay: time.Minute, Group: 30 * time.Second,
		Repeat: 4 * time.Hour, Resolve: 2 * time.Minute, Flap: 15 * time.Minute, Heartbeat: time.Minute})
}

// Alerting decides when problems become alerts, and what each receiver is told. All that must outlive a leader is in
// State.
type Alerting struct {
	State *state.State
	Now   time.Time
	// Watching is since when this node has looked at the problems without a break.
	Watching time.Time
	// Standby is how long this node leaves news to another one. If it is not 0, the node sends no reminders.
	Standby time.Duration
}

// AlertsOf returns an alert without a history for each problem, in their order. Problems that differ only in their
// messages share one.
func AlertsOf(s *state.State, problems []Problem) (alerts []state.Alert) {
	index := map[string]int{}
	for _, p := range problems {
		id := alertID(s, p)
		if i, ok := index[id]; ok {
			alerts[i].Message = PlainText(alerts[i].Message+"; "+p.Message, maxAlertText)
			continue
		}
		index[id] = len(alerts)
		alerts = append(alerts, state.Alert{ID: id, Code: string(p.Code), Severity: string(p.Severity), System: p.System, Service: p.Service, Node: p.Node,
			Subject: p.Subject, Message: PlainText(p.Message, maxAlertText), Hint: PlainText(p.Hint, maxAlertText), Started: p.Since})
	}
	return alerts
}

func alertID(s *state.State, p Problem) string {
	return digest(s.Cluster.ID, string(p.Code), p.System, p.Service, p.Node, p.Subject)
}

// CausesOf returns the ids of the causes of alerts, by the ids of their consequences. A cause decides nothing about who is
// told of an alert, or when: so no filter or silence that holds a cause back can take its consequences with it.
func CausesOf(s *state.State, problems []Problem) map[string]string {
	causes := map[string]string{}
	for _, p := range problems {
		if p.Cause != nil {
			causes[alertID(s, p)] = alertID(s, *p.Cause)
		}
	}
	return causes
}

func digest(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return hex.EncodeToString(sum[:8])
}

// PlainText returns text as one line of printable UTF-8 with at most limit bytes.
func PlainText(text string, limit int) string {
	const ellipsis = "..."
	text = strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
	if len(text) > limit {
		return strings.ToValidUTF8(text[:limit-len(ellipsis)], "") + ellipsis
	}
	return text
}

// Flapping reports whether the problem of an alert keeps coming back.
func Flapping(a state.Alert) bool { return a.Appearances >= flapAppearances }

// Track returns what one look at the problems changes in State. present comes from AlertsOf, and hidden from Hidden.
func (al Alerting) Track(present []state.Alert, hidden func(state.Alert) bool) state.RecordAlerts {
	change := state.RecordAlerts{Drop: map[string]uint64{}}
	set := func(old, next state.Alert) {
		if next = al.route(next); !reflect.DeepEqual(old, next) {
			change.Set = append(change.Set, next)
		}
	}
	room, seen := state.MaxAlerts-1-al.State.Alerts.Len(), map[string]bool{} // one place is for HandOver
	for _, p := range present {
		old, known := al.State.Alerts.Get(p.ID)
		if seen[p.ID] = true; !known {
			room--
		}
		if known || room >= 0 {
			set(old, al.present(old, p))
		}
	}
	for id, old := range al.State.Alerts.All() {
		switch {
		case seen[id]:
		case !old.Firing() && (room < 0 || al.forgotten(old)):
			change.Drop[id] = old.Revision
			room++
		default:
			set(old, al.absent(old, hidden(old)))
		}
	}
	return change
}

// passed reports whether d has passed since t. A time in the future is from the clock of another leader.
func (al Alerting) passed(t time.Time, d time.Duration) bool {
	if t.After(al.Now) {
		t = al.Watching
	}
	return al.Now.Sub(t) >= d
}

// present advances the alert of a problem that is there. A new message alone changes nothing: messages count restarts
// and minutes.
func (al Alerting) present(a, p state.Alert) state.Alert {
	timing := AlertTiming(al.State)
	switch {
	case a.ID == "":
		a = p
		a.Appearances, a.First, a.Came, a.Started = 1, al.Now, al.Now, time.Time{}
	case a.Gone.IsZero() || a.Firing():
	case al.passed(a.Gone, timing.Flap):
		a.Appearances, a.First, a.Came = 1, al.Now, al.Now
	default:
		a.Appearances, a.Came = a.Appearances+1, al.Now
	}
	a.Gone = time.Time{}
	fires := !a.Firing() && (al.passed(a.Came, timing.Delay) || Flapping(a) && al.passed(a.First, timing.Delay))
	if fires {
		if a.Started = a.Came; p.Started.After(a.Resolved) && p.Started.Before(a.Came) {
			a.Started = p.Started
		}
		a.Fired, a.Resolved = al.Now, time.Time{}
	}
	if fires || a.Severity != p.Severity {
		a.Severity, a.Message, a.Hint, a.Deliveries = p.Severity, p.Message, p.Hint, maps.Clone(a.Deliveries)
		for name := range a.Deliveries {
			a.Deliveries[name] = state.DeliveryOwed
		}
	}
	return a
}

// absent advances the alert of a problem that is not in the list.
func (al Alerting) absent(a state.Alert, hidden bool) state.Alert {
	if hidden {
		if a.Firing() {
			a.Gone = time.Time{}
		}
		return a
	}
	timing := AlertTiming(al.State)
	hold := timing.Resolve
	if Flapping(a) {
		hold = max(hold, timing.Flap)
	}
	if a.Gone.IsZero() {
		a.Gone = al.Now
	}
	if a.Firing() && al.passed(a.Gone, hold) && al.passed(al.Watching, timing.Resolve) {
		a.Resolved = al.Now
	}
	return a
}

func (al Alerting) forgotten(a state.Alert) bool {
	return !a.Gone.IsZero() && al.passed(a.Gone, AlertTiming(al.State).Flap) && (len(a.Deliveries) == 0 || al.Now.Sub(a.Gone) > owedFor)
}

// route notes which receivers are owed a firing alert. That is stored before the first attempt, so whoever may have
// got the alert also gets its end.
func (al Alerting) route(a state.Alert) state.Alert {
	if !a.Firing() || !a.Gone.IsZero() {
		return a
	}
	for name, r := range al.State.Receivers.All() {
		if _, noted := a.Deliveries[name]; !noted && r.Kind != state.ReceiverHeartbeat && !r.Muted && wants(r, a) && al.SilenceOf(a) == "" {
			a = withDelivery(a, name, state.DeliveryOwed)
		}
	}
	return a
}

func withDelivery(a state.Alert, receiver string, d state.Delivery) state.Alert {
	all := map[string]state.Delivery{}
	maps.Copy(all, a.Deliveries)
	all[receiver], a.Deliveries = d, all
	return a
}

// wants applies a receiver's filters. A lost quorum concerns every system, because it ends all other alerts.
func wants(r state.Receiver, a state.Alert) bool {
	return urgency(a.Severity) <= urgency(r.Severity) && (len(r.Systems) == 0 || slices.Contains(r.Systems, a.System) || Code(a.Code) == NoQuorum)
}

func urgency(severity string) int { return slices.Index(byUrgency, Severity(severity)) }

// Valid reports whether s is one of the severities.
func (s Severity) Valid() bool { return slices.Contains(byUrgency, s) }

// Valid reports whether a problem can have this code.
func (c Code) Valid() bool { return severities[c] != "" }

// SilenceOf returns the id of a silence that holds an alert back; "" if none does.
func (al Alerting) SilenceOf(a state.Alert) string {
	fits := func(want, have string) bool { return want == "" || want == have }
	for id, s := range al.State.Silences.Refs("") {
		if al.Now.Before(s.Until) && fits(s.Alert, a.ID) && fits(s.Code, a.Code) && fits(s.System, a.System) && fits(s.Service, a.Service) && fits(s.Node, a.Node) {
			return id
		}
	}
	return ""
}

// MergeAlerts joins the records that two nodes kept of one problem while there was no log. The result has own's Revision.
func MergeAlerts(own, other state.Alert) state.Alert {
	base, rest := own, other
	if cmp.Or(cmp.Compare(progress(other), progress(own)), cmp.Compare(other.Appearances, own.Appearances)) > 0 {
		base, rest = other, own
	}
	for name, d := range rest.Deliveries {
		if !rest.Firing() {
			d = state.DeliveryOwed // it was told of an earlier time
		}
		base = withDelivery(base, name, max(d, base.Deliveries[name]))
	}
	base.Revision = own.Revision
	return base
}

// progress ranks records by how much receivers depend on them.
func progress(a state.Alert) (rank int) {
	for _, reached := range []bool{len(a.Deliveries) > 0 || a.Firing(), a.Firing(), a.Firing() && told(a)} {
		if reached {
			rank++
		}
	}
	return rank
}

func told(a state.Alert) bool {
	return slices.Contains(slices.Collect(maps.Values(a.Deliveries)), state.DeliveryDone)
}

// HandOver returns what a node that has a leader again writes of the alert that it kept without one. If it reached
// nobody, it was probably only cut off, and receivers hear of that as something past, unless it keeps happening.
func (al Alerting) HandOver(kept state.Alert) state.RecordAlerts {
	if kept.Firing() && !told(kept) && !Flapping(kept) {
		kept.Resolved = al.Now
	}
	a := MergeAlerts(al.State.Alerts.At(kept.ID), kept)
	a.Gone, a.Deliveries = al.Now, maps.Clone(a.Deliveries)
	maps.DeleteFunc(a.Deliveries, func(name string, _ state.Delivery) bool { return !al.State.Receivers.Has(name) })
	return state.RecordAlerts{Set: []state.Alert{a}}
}
