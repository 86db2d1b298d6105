//go:build linux

package testcluster

import (
	"slices"
	"strings"
	"time"
)

// The texts of the fault events that the checks look for.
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

// minSilenceForLoss is how long an agent must be silent before its node's services may count as lost: three seconds by design, less a margin. It is
// used only to excuse violations.
const minSilenceForLoss = 2 * time.Second

// exclusiveLeaseDuration is how long a node may run an exclusive service after asking for its lease. It serves only to excuse violations.
const exclusiveLeaseDuration = 6 * time.Second

// nodeSilencingFaults lists the faults that silence a node, by the prefix of their event text, and the events that end them.
var nodeSilencingFaults = []struct{ causes, ends []string }{
	{[]string{faultAgentKilled, faultAgentStopped, faultAgentFrozen, faultFrozen, faultPowerOff, faultPowerFails}, []string{agentStarted, faultThawed}},
	{[]string{faultPartition, faultCutOff, faultDeaf}, []string{faultHealed}},
	{[]string{faultUnplugged}, []string{faultPluggedIn}},
}

// nodeOutage is a period, in the test observer's journal, in which the leader may not have heard from a node.
type nodeOutage struct{ begin, end Event }

func (o nodeOutage) mayTriggerFailover() bool { return o.end.At.Sub(o.begin.At) >= minSilenceForLoss }

func (o nodeOutage) endedWithinLeaseTimeOf(e Event) bool {
	return e.At.Sub(o.end.At) < exclusiveLeaseDuration
}

// outagesOfNode returns a node's outages before an event. An outage that still lasts ends with that event.
func (h *history) outagesOfNode(node string, until Event) (all []nodeOutage) {
	for _, kind := range nodeSilencingFaults {
		lasts := false
		for _, f := range h.faults[node] {
			if f.Seq >= until.Seq {
				break
			}
			isCause := slices.ContainsFunc(kind.causes, func(cause string) bool { return strings.HasPrefix(f.Detail, cause) })
			if isCause && !lasts {
				all, lasts = append(all, nodeOutage{f, until}), true
			} else if lasts && slices.Contains(kind.ends, f.Detail) {
				all[len(all)-1].end, lasts = f, false
			}
		}
	}
	return all
}

// leaseMayHaveExpired reports whether e's node was recently silent long enough to lose its lease. Its exclusive services then end, in any order.
func (h *history) leaseMayHaveExpired(e Event) bool {
	return slices.ContainsFunc(h.outagesOfNode(e.Node, e), func(o nodeOutage) bool {
		return e.At.Sub(o.begin.At) >= minSilenceForLoss && o.endedWithinLeaseTimeOf(e)
	})
}

// wasSilentBetween reports whether a node was silent for so long, within a part of the journal, that its instances may have
// counted as lost.
func (h *history) wasSilentBetween(node string, from, to int) bool {
	return slices.ContainsFunc(h.outagesOfNode(node, Event{Seq: to, At: h.at(to)}), func(o nodeOutage) bool {
		return o.end.Seq > from && o.mayTriggerFailover()
	})
}
