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
	flappingThreshold         = 3                  // a problem that has appeared this many times counts as flapping
	resolvedNoticeRetryPeriod = 7 * 24 * time.Hour // how long we keep trying to tell a receiver that an alert is resolved
	maxAlertTextBytes         = 800                // maximum length of an alert's message or hint, in bytes
)

// AlertTiming returns the cluster's alert delays and intervals, or the defaults if the cluster has set none.
func AlertTiming(s *state.State) state.AlertTiming {
	return cmp.Or(s.Cluster.AlertTiming, state.AlertTiming{Check: 15 * time.Second, Delay: time.Minute, Group: 30 * time.Second,
		Repeat: 4 * time.Hour, Resolve: 2 * time.Minute, Flap: 15 * time.Minute, Heartbeat: time.Minute})
}

// Alerting decides when problems become alerts, and which receivers are notified. Everything that must survive a change of leader is stored in State.
type Alerting struct {
	State *state.State
	Now   time.Time
	// Watching is the time since which this node has been checking for problems without interruption.
	Watching time.Time
	// Standby is how long this node waits for another node to send an alert notification first. If it is not 0, this node sends no reminders.
	Standby time.Duration
}

// AlertsOf converts problems to new alerts, in the same order. Problems that differ only in their messages are merged into one alert.
func AlertsOf(s *state.State, problems []Problem) (alerts []state.Alert) {
	index := map[string]int{}
	for _, p := range problems {
		id := alertID(s, p)
		if i, ok := index[id]; ok {
			alerts[i].Message = PlainText(alerts[i].Message+"; "+p.Message, maxAlertTextBytes)
			continue
		}
		index[id] = len(alerts)
		alerts = append(alerts, state.Alert{ID: id, Code: string(p.Code), Severity: string(p.Severity), System: p.System, Service: p.Service, Node: p.Node,
			Subject: p.Subject, Message: PlainText(p.Message, maxAlertTextBytes), Hint: PlainText(p.Hint, maxAlertTextBytes), Started: p.Since})
	}
	return alerts
}

func alertID(s *state.State, p Problem) string {
	return hashStrings(s.Cluster.ID, string(p.Code), p.System, p.Service, p.Node, p.Subject)
}

// CausesOf maps the id of each alert to the id of the alert that caused it. Causes do not affect who is notified or when, so filtering or silencing a
// cause never suppresses its consequences.
func CausesOf(s *state.State, problems []Problem) map[string]string {
	causes := map[string]string{}
	for _, p := range problems {
		if p.Cause != nil {
			causes[alertID(s, p)] = alertID(s, *p.Cause)
		}
	}
	return causes
}

func hashStrings(parts ...string) string {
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
func Flapping(a state.Alert) bool { return a.Appearances >= flappingThreshold }

// Track returns the command that updates the alerts in State after one check for problems. present lists the current problems as alerts (AlertsOf),
// and hidden says which others may still exist unseen (Hidden).
func (al Alerting) Track(present []state.Alert, hidden func(state.Alert) bool) state.RecordAlerts {
	change := state.RecordAlerts{Drop: map[string]uint64{}}
	set := func(old, next state.Alert) {
		if next = al.addPendingDeliveries(next); !reflect.DeepEqual(old, next) {
			change.Set = append(change.Set, next)
		}
	}
	room, seen := state.MaxAlerts-1-al.State.Alerts.Len(), map[string]bool{} // one slot is reserved for an alert that a node tracked while it had no leader; see HandOver
	for _, p := range present {
		old, known := al.State.Alerts.Get(p.ID)
		if seen[p.ID] = true; !known {
			room--
		}
		if known || room >= 0 {
			set(old, al.updateOngoingAlert(old, p))
		}
	}
	for id, old := range al.State.Alerts.All() {
		switch {
		case seen[id]:
		case !old.Firing() && (room < 0 || al.canDeleteAlert(old)):
			change.Drop[id] = old.Revision
			room++
		default:
			set(old, al.updateVanishedAlert(old, hidden(old)))
		}
	}
	return change
}

// hasElapsed reports whether d has passed since t. If another leader's clock has put t in the future, it counts from al.Watching instead.
func (al Alerting) hasElapsed(t time.Time, d time.Duration) bool {
	if t.After(al.Now) {
		t = al.Watching
	}
	return al.Now.Sub(t) >= d
}

// updateOngoingAlert updates the alert a, whose problem p still exists. A changed message alone is ignored, because messages contain running counts.
func (al Alerting) updateOngoingAlert(a, p state.Alert) state.Alert {
	timing := AlertTiming(al.State)
	switch {
	case a.ID == "":
		a = p
		a.Appearances, a.First, a.Came, a.Started = 1, al.Now, al.Now, time.Time{}
	case a.Gone.IsZero() || a.Firing():
	case al.hasElapsed(a.Gone, timing.Flap):
		a.Appearances, a.First, a.Came = 1, al.Now, al.Now
	default:
		a.Appearances, a.Came = a.Appearances+1, al.Now
	}
	a.Gone = time.Time{}
	fires := !a.Firing() && (al.hasElapsed(a.Came, timing.Delay) || Flapping(a) && al.hasElapsed(a.First, timing.Delay))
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

// updateVanishedAlert updates an alert whose problem is no longer listed, and resolves the alert after a delay.
func (al Alerting) updateVanishedAlert(a state.Alert, hidden bool) state.Alert {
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
	if a.Firing() && al.hasElapsed(a.Gone, hold) && al.hasElapsed(al.Watching, timing.Resolve) {
		a.Resolved = al.Now
	}
	return a
}

func (al Alerting) canDeleteAlert(a state.Alert) bool {
	return !a.Gone.IsZero() && al.hasElapsed(a.Gone, AlertTiming(al.State).Flap) && (len(a.Deliveries) == 0 || al.Now.Sub(a.Gone) > resolvedNoticeRetryPeriod)
}

// addPendingDeliveries records which receivers must be notified of a firing alert. The record is stored before the first attempt to send, so every
// receiver that may have got the alert is also told when it is resolved.
func (al Alerting) addPendingDeliveries(a state.Alert) state.Alert {
	if !a.Firing() || !a.Gone.IsZero() {
		return a
	}
	for name, r := range al.State.Receivers.All() {
		if _, noted := a.Deliveries[name]; !noted && r.Kind != state.ReceiverHeartbeat && !r.Muted && al.matchesReceiverFilters(r, a) && al.SilenceOf(a) == "" {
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

// matchesReceiverFilters reports whether an alert passes a receiver's filters. A lost quorum passes every system filter, because it ends all other alerts.
// A system that expires passes only a filter that names it, or every broken pull request would page somebody.
func (al Alerting) matchesReceiverFilters(r state.Receiver, a state.Alert) bool {
	isOfAll := len(r.Systems) == 0 && !al.State.Previews.At(a.System).IsTemporary()
	return severityRank(a.Severity) <= severityRank(r.Severity) && (isOfAll || slices.Contains(r.Systems, a.System) || Code(a.Code) == NoQuorum)
}

func severityRank(severity string) int { return slices.Index(severitiesByUrgency, Severity(severity)) }

// Valid reports whether s is one of the severities.
func (s Severity) Valid() bool { return slices.Contains(severitiesByUrgency, s) }

// Valid reports whether a problem can have this code.
func (c Code) Valid() bool { return defaultSeverities[c] != "" }

// SilenceOf returns the id of an active silence that suppresses the alert, or "" if there is none.
func (al Alerting) SilenceOf(a state.Alert) string {
	fits := func(want, have string) bool { return want == "" || want == have }
	for id, s := range al.State.Silences.Refs("") {
		if al.Now.Before(s.Until) && fits(s.Alert, a.ID) && fits(s.Code, a.Code) && fits(s.System, a.System) && fits(s.Service, a.Service) && fits(s.Node, a.Node) {
			return id
		}
	}
	return ""
}

// MergeAlerts merges the records that two nodes kept of the same problem while they could not write to the raft log. The result has own's Revision.
func MergeAlerts(own, other state.Alert) state.Alert {
	base, rest := own, other
	if cmp.Or(cmp.Compare(alertDeliveryRank(other), alertDeliveryRank(own)), cmp.Compare(other.Appearances, own.Appearances)) > 0 {
		base, rest = other, own
	}
	for name, d := range rest.Deliveries {
		if !rest.Firing() {
			d = state.DeliveryOwed // the receiver was only notified of an earlier occurrence of the problem, so notify it again
		}
		base = withDelivery(base, name, max(d, base.Deliveries[name]))
	}
	base.Revision = own.Revision
	return base
}

// alertDeliveryRank ranks two records of one alert: a record ranks higher if it is firing, and highest if a receiver has been notified.
func alertDeliveryRank(a state.Alert) (rank int) {
	for _, reached := range []bool{len(a.Deliveries) > 0 || a.Firing(), a.Firing(), a.Firing() && wasDelivered(a)} {
		if reached {
			rank++
		}
	}
	return rank
}

func wasDelivered(a state.Alert) bool {
	return slices.Contains(slices.Collect(maps.Values(a.Deliveries)), state.DeliveryDone)
}

// HandOver returns the command that stores an alert which a node tracked while it had no leader. If the node notified nobody, it was probably just
// disconnected, so receivers get the alert as already resolved, unless it is flapping.
func (al Alerting) HandOver(kept state.Alert) state.RecordAlerts {
	if kept.Firing() && !wasDelivered(kept) && !Flapping(kept) {
		kept.Resolved = al.Now
	}
	a := MergeAlerts(al.State.Alerts.At(kept.ID), kept)
	a.Gone, a.Deliveries = al.Now, maps.Clone(a.Deliveries)
	maps.DeleteFunc(a.Deliveries, func(name string, _ state.Delivery) bool { return !al.State.Receivers.Has(name) })
	return state.RecordAlerts{Set: []state.Alert{a}}
}
