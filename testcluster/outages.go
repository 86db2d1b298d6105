//go:build linux

package testcluster

import (
	"slices"
	"strings"
	"time"
)

// The words of fault events that checks use.
const (
	faultAgentKilled  = "agent killed"
	faultAgentStopped = "agent stopped"
	faultAgentFrozen  = "agent frozen"
	faultFrozen       = "frozen"
	faultThawed       = "thawed"
	faultKeeperKilled = "keeper killed"
	faultPowerOff     = "power off"
	faultPowerFails   = "power fails"
	agentStarted      = "agent started"
	faultPartition    = "partition"
	faultCutOff       = "cut off from "
	faultDeaf         = "does not hear "
	faultHealed       = "healed"
	faultUnplugged    = "unplugged"
	faultPluggedIn    = "plugged in"
	faultAddress      = "address is "
)

// mayBeLost is how long an agent may be silent before its cluster may give up its node's services: three seconds by
// design, less some lateness. The time is only used to excuse violations.
const mayBeLost = 2 * time.Second

// leaseTime is how long a node may run an exclusive service after it asked for the lease. The time is only used to
// excuse violations.
const leaseTime = 6 * time.Second

// outageKinds has the faults that silence a node, by the beginning of their words, and the events that end them.
var outageKinds = []struct{ causes, ends []string }{
	{[]string{faultAgentKilled, faultAgentStopped, faultAgentFrozen, faultFrozen, faultPowerOff, faultPowerFails}, []string{agentStarted, faultThawed}},
	{[]string{faultPartition, faultCutOff, faultDeaf}, []string{faultHealed}},
	{[]string{faultUnplugged}, []string{faultPluggedIn}},
}

// outage is a stretch of the journal in which the leader may not have heard a node.
type outage struct{ begin, end Event }

func (o outage) mayLoseTheNode() bool { return o.end.At.Sub(o.begin.At) >= mayBeLost }

func (o outage) endedWithinALeaseOf(e Event) bool { return e.At.Sub(o.end.At) < leaseTime }

// outages returns those of a node before an event. One that still lasts ends with that event.
func (h *history) outages(node string, until Event) (all []outage) {
	for _, kind := range outageKinds {
		lasts := false
		for _, f := range h.faults[node] {
			if f.Seq >= until.Seq {
				break
			}
			isCause := slices.ContainsFunc(kind.causes, func(cause string) bool { return strings.HasPrefix(f.Detail, cause) })
			if isCause && !lasts {
				all, lasts = append(all, outage{f, until}), true
			} else if lasts && slices.Contains(kind.ends, f.Detail) {
				all[len(all)-1].end, lasts = f, false
			}
		}
	}
	return all
}

// leaseOver reports whether e's node was silent for so long that its lease may be over. The keeper then ends
// all exclusive services, in any order.
func (h *history) leaseOver(e Event) bool {
	return slices.ContainsFunc(h.outages(e.Node, e), func(o outage) bool {
		return e.At.Sub(o.begin.At) >= mayBeLost && o.endedWithinALeaseOf(e)
	})
}

// silent reports whether a node was silent for so long, within a part of the journal, that its instances may have
// counted as lost.
func (h *history) silent(node string, from, to int) bool {
	return slices.ContainsFunc(h.outages(node, Event{Seq: to, At: h.at(to)}), func(o outage) bool {
		return o.end.Seq > from && o.mayLoseTheNode()
	})
}
