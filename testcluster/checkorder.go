//go:build linux

package testcluster

import (
	"slices"
	"strings"
)

// faultsThatSpare leave the services of a node alone. After any other fault, a dependent on that node proves nothing.
var faultsThatSpare = []string{faultAgentKilled, faultAgentStopped, faultAgentFrozen, faultThawed, agentStarted}

// oneHolder: of two processes of one exclusive service, the first does not act again once the second has begun. A whole
// node that slept in between may act once more, if its claim is older: no lease can prevent that.
func oneHolder(o Observation) (bad []string) {
	journal := newHistory(o.Events)
	last := map[string]Hold{} // by boot
	for _, h := range o.Holds {
		before, again := last[h.Boot]
		if again && !(journal.fault(h.Node, before.To, h.From, isThaw) && older(h.Epoch, o.newest(h))) {
			say(&bad, "%s was held by %s (boot %s) until %d and from %d on, and by another in between: %v",
				h.Service, h.Node, h.Boot, before.To, h.From, holdsWithin(o.Holds, h.Service, before.To, h.From))
		}
		last[h.Boot] = h
	}
	return bad
}

func isThaw(what string) bool { return what == faultThawed }

// newest returns the latest epoch under which another process held h's service before h began.
func (o Observation) newest(h Hold) (epoch string) {
	for _, other := range o.Holds {
		if other.Service == h.Service && other.Boot != h.Boot && other.From < h.From {
			if older(epoch, other.Epoch) {
				epoch = other.Epoch
			}
		}
	}
	return epoch
}

// older compares epochs, which are decimal numbers without leading zeros.
func older(a, b string) bool { return len(a) < len(b) || len(a) == len(b) && a < b }

func holdsWithin(holds []Hold, service string, from, to int) (list []Hold) {
	for _, h := range holds {
		if h.Service == service && h.From > from && h.To < to {
			list = append(list, h)
		}
	}
	return list
}

// startOrder: when the first process of a claim starts, each of its dependencies is ready, in the right version. A
// later process of the same claim is a restart in place and may come in any order.
func startOrder(o Observation) (bad []string) {
	h := newHistory(o.Events)
	seen := map[claim]bool{}
	for _, e := range o.Events {
		if e.Kind != EventStart || seen[e.claim()] {
			continue
		}
		seen[e.claim()] = true
		for _, d := range e.Deps {
			if why := h.missing(e, d); why != "" {
				say(&bad, "%s@%s started on %s (event %d), but %s@%s %s", e.Service, e.Version, e.Node, e.Seq, d.Service, d.Version, why)
			}
		}
	}
	return bad
}

// missing returns what was wrong with a dependency when a process started.
func (h *history) missing(start Event, d Dep) string {
	ready, stopped := 0, 0
	var healthy bool
	for _, e := range h.ready[named{d.Service, d.Version}] {
		if e.Seq >= start.Seq {
			break
		}
		if !d.is(e) {
			continue
		}
		ready++
		if h.ended(e, start.Seq, EventStop) {
			if !h.restarted(e) && !(d.Answered && h.replacedInPlace(e, start.Seq)) {
				stopped++
			}
		} else if !h.ended(e, start.Seq, EventExit) {
			healthy = true
		}
	}
	switch {
	case ready == 0:
		return "was not ready before"
	case ready == stopped && !h.servesOn(start):
		return "had been stopped again"
	case healthy && h.unansweredWithoutAFault(start, d):
		return "did not answer, though nothing happened to it"
	}
	return ""
}

func (h *history) unansweredWithoutAFault(start Event, d Dep) bool {
	failed := start.Seq
	if d.Pending {
		failed = h.ends[end{start.Boot, EventUnanswered}]
	}
	return !d.Answered && failed > 0 && !h.fault("", 0, failed, func(what string) bool { return what != agentStarted })
}

// servesOn reports whether a start is the restart of a replaced instance whose node was given up and came back. State counts
// it as active again, under a new claim, until it is its turn to stop. So it passes no gate: see state.servesOn.
func (h *history) servesOn(start Event) bool {
	isReplacedLater := h.ends[end{start.Boot, EventStop}] > 0
	for _, former := range slices.Backward(h.ready[named{start.Service, start.Version}]) {
		if former.Node == start.Node && former.Seq < start.Seq {
			return isReplacedLater && !h.ended(former, start.Seq, EventStop) && h.wasSilentBetween(start.Node, former.Seq, start.Seq)
		}
	}
	return false
}

// replacedInPlace reports whether a later process of the service has the same address, and had not ended at an event. A start that
// was claimed before such a replacement uses the new process, as the running dependents do. The service's next process may become ready
// after the event. A start asks its dependencies before it reports, so the old process can answer and then stop first.
func (h *history) replacedInPlace(ready Event, seq int) bool {
	next, _ := h.nextReady(Event{Service: ready.Service, Seq: seq})
	return h.hasAddressOf(ready, seq, func(e Event) bool { return ready.Seq < e.Seq && e.Seq < seq || e.Seq == next.Seq })
}

// hasAddressOf reports whether a matching process was ready with the service and address of an event, and had not ended at seq.
func (h *history) hasAddressOf(of Event, seq int, matches func(ready Event) bool) bool {
	return of.Address != "" && slices.ContainsFunc(h.ready[named{of.Service, ""}], func(e Event) bool {
		return e.Address == of.Address && matches(e) && !h.ended(e, seq, EventStop) && !h.ended(e, seq, EventExit)
	})
}

// is reports whether an event is of the dependency.
func (d Dep) is(e Event) bool {
	return e.Service == d.Service && (d.Version == "" || d.Version == e.Version) &&
		(d.Address == "" || e.Address == "" || d.Address == e.Address)
}

// stopOrder: a process that is told to stop has no running dependent. Exceptions are restarts in place, instances whose
// address another one has, and dependents on nodes with a fault. Another is an exclusive service that ends with its
// lease, because its node's agent was away or cut off.
func stopOrder(o Observation) (bad []string) {
	h := newHistory(o.Events)
	alone := map[string]bool{} // by boot
	for _, hold := range o.Holds {
		alone[hold.Boot] = true
	}
	for _, stop := range o.Events {
		if stop.Kind != EventStop || h.lastStart[stop.claim()] > stop.Seq || alone[stop.Boot] && h.leaseMayHaveExpired(stop) || h.succeeded(stop) {
			continue
		}
		if o.Overtaking && alone[stop.Boot] && h.upgraded(stop) {
			continue // it made room for a new version in its place, which a later deployment moved before it started
		}
		if h.lostItsPlace(stop, o.Events, alone) || h.lostItsAddress(stop) || h.wasLeftBehind(stop) {
			continue
		}
		for _, start := range h.dependents(stop) {
			if start.Seq < stop.Seq && start.dependsOn(stop) && h.runs(start, stop.Seq) {
				say(&bad, "%s@%s was stopped on %s (event %d) while %s@%s still ran on %s", stop.Service, stop.Version,
					stop.Node, stop.Seq, start.Service, start.Version, start.Node)
			}
		}
	}
	return bad
}

// succeeded reports whether another process of the service has had the address of the stopped one since. Dependents
// then use that one.
func (h *history) succeeded(stop Event) bool {
	return h.hasAddressOf(stop, stop.Seq, func(e Event) bool { return e.Boot != stop.Boot })
}

// lostItsPlace reports whether a process had to stop before its successor could start, and its node was then given up. The
// dependents rightly kept running for a successor in the same place, which went to another node instead. A process stops first
// if it is exclusive, or if an exclusive dependency is about to stop. alone has the boots of the exclusive processes.
func (h *history) lostItsPlace(stop Event, events []Event, alone map[string]bool) bool {
	next, ok := h.nextReady(stop)
	if !ok || next.Node == stop.Node || !h.wasSilentBetween(stop.Node, stop.Seq, next.Seq) {
		return false
	}
	return alone[stop.Boot] || slices.ContainsFunc(events, func(dep Event) bool {
		return dep.Kind == EventStop && alone[dep.Boot] && stop.Seq < dep.Seq && dep.Seq < next.Seq &&
			slices.ContainsFunc(h.dependents(dep), func(start Event) bool { return start.Boot == stop.Boot })
	})
}

// lostItsAddress reports whether the process listened on an address that its machine no longer had. No dependent can use it then.
// If the node was given up meanwhile, its agent ends such processes in any order.
func (h *history) lostItsAddress(stop Event) (lost bool) {
	host, _, _ := strings.Cut(stop.Address, ":")
	for _, f := range h.faults[stop.Node] {
		if now, changed := strings.CutPrefix(f.Detail, faultAddress); changed && f.Seq < stop.Seq {
			lost = host != "" && host != now
		}
	}
	return lost
}

// wasLeftBehind reports whether an agent that has just come back ends a process whose service went to another node. The cluster
// may have given the node up, and State then has no instance for the process. Without the instances, the agent does not know
// which process depends on which. So it stops them all at once: see Deaths in docs/internals/DESIGN.md.
func (h *history) wasLeftBehind(stop Event) bool {
	started := h.lastStart[stop.claim()]
	return slices.ContainsFunc(h.outagesOfNode(stop.Node, stop), func(o nodeOutage) bool {
		endedMeanwhile := started < o.end.Seq && o.end.Seq < stop.Seq
		return endedMeanwhile && o.endedWithinLeaseTimeOf(stop) && o.mayTriggerFailover()
	}) && slices.ContainsFunc(h.ready[named{stop.Service, ""}], func(e Event) bool { return e.Seq > started && e.Node != stop.Node })
}

// upgraded reports whether the next process of the stopped one's service has another version.
func (h *history) upgraded(stop Event) bool {
	next, ok := h.nextReady(stop)
	return ok && next.Version != stop.Version
}

// nextReady returns the first event after a stop in which a process of the same service became ready.
func (h *history) nextReady(stop Event) (Event, bool) {
	for _, e := range h.ready[named{stop.Service, ""}] {
		if e.Seq > stop.Seq {
			return e, true
		}
	}
	return Event{}, false
}

func (e Event) dependsOn(other Event) bool {
	return slices.ContainsFunc(e.Deps, func(d Dep) bool { return d.is(other) })
}

// runs reports whether the started process certainly exists at a moment.
func (h *history) runs(start Event, moment int) bool {
	if h.spokenByTheDead(start) {
		return false
	}
	for _, kind := range []string{EventStop, EventExit, EventIgnored} {
		if h.ended(start, moment, kind) {
			return false
		}
	}
	return !h.replaced(start, moment) && !h.wasSilentBetween(start.Node, start.Seq, moment) &&
		!h.fault(start.Node, start.Seq, moment, func(what string) bool { return !slices.Contains(faultsThatSpare, what) })
}

// spokenByTheDead reports whether an event came after the death of its node was noted: it was still on its way.
func (h *history) spokenByTheDead(e Event) bool {
	dead := false
	for _, f := range h.faults[e.Node] {
		if f.Seq < e.Seq {
			dead = f.Detail == faultPowerOff || f.Detail == faultKeeperKilled
		}
	}
	return dead
}
