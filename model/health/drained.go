package health

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// WhyNotReboot returns what a reboot of a drained node would interrupt, or "" if it is safe. The text names no system or service, because every
// user may see the nodes.
func WhyNotReboot(parse config.Parser, s *state.State, seen Observations, node string) string {
	switch {
	case seen.Leader == "":
		return "the cluster has no leader"
	case hasServicesToMove(s, node) || s.AwaitsFilesFrom(node):
		return "services or their data are still on the node"
	case state.HasUnfinishedMoveFrom(s, node) || hasInterruptedServices(s, node):
		return "a service that the drain has moved or restarted is not healthy yet"
	case plan.WhyReplicaIsNeeded(parse, s, node) != "":
		return "a database or mirror still needs its replica on the node"
	case serving.WhyStay(s, node) != "":
		return "a floating address or DNS record still leads to the node"
	case slices.Contains(seen.Voters, node) && CountQuorum(s, seen).Spare() <= 0:
		return "the cluster would have no leader without the node"
	}
	return ""
}

// hasServicesToMove reports whether a service runs on a node, or has yet to get its data from there. A stopped service misses nothing in a reboot.
func hasServicesToMove(s *state.State, node string) bool {
	for _, r := range s.Instances.All() {
		isWanted := !r.Obsolete && !r.Rests() && r.Phase != state.Done
		if r.Node == node && (isWanted || r.Phase.Alive()) {
			return true
		}
		if held := s.Custody.At(r.CustodyKey()); isWanted && r.Managed && (held.Node == node || held.From == node) {
			if snap, _, isStored := state.InStore(s, r); !isStored || !state.HeldByOther(s, snap, node) {
				return true
			}
		}
	}
	return false
}

// hasInterruptedServices reports whether an adaptation that has taken instances off a node has yet to bring up one of its new instances, such as a
// client that needed the new address.
func hasInterruptedServices(s *state.State, node string) bool {
	for name, sys := range s.Systems.All() {
		g, _ := s.Generation(name, sys.Generation)
		if g.Kind != state.KindAdapt || g.Outcome != "" || !slices.ContainsFunc(g.Gone, func(key string) bool { return s.Specs.At(key).Node == node }) {
			continue
		}
		if slices.ContainsFunc(g.Added, func(key string) bool {
			r := s.Instances.At(key)
			return r.Phase != state.Active && r.Phase != state.Sleeping && r.Halted == "" && !r.Job
		}) {
			return true
		}
	}
	return false
}
