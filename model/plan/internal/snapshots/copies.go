package snapshots

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// secondHolderVersion is the version of State from which every node fetches what NeedsSecondHolder asks for.
const secondHolderVersion = 12

// NeedsSecondHolder reports whether the source of a component's restore must be on two nodes. That is so for a server with replicas
// and for its databases, because the restore has to go on after a failover.
func NeedsSecondHolder(s *state.State, component string) bool {
	return s.Version >= secondHolderVersion && len(s.Replication.At(cmp.Or(s.Custody.At(component).Carrier, component)).Replicas) > 0
}

// Hosts reports whether a node has the state of a component, or is to have it.
func Hosts(s *state.State, node, component string) bool {
	system, service, container := state.SplitCustodyKey(component)
	_, replicates := s.Replication.At(component).Replica(node)
	return s.Custody.At(component).Node == node || replicates ||
		slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return r.Node == node && r.Container == container })
}

// Garbage returns why a component's state on a node is no longer needed; "" if it must stay. last reports whether it is
// the only copy. That is so for an undeployed service, but not for a copy that a move left behind.
func Garbage(s *state.State, node, system, service, container string) (why string, last bool) {
	instances := s.ServiceInstances(system, service)
	for _, r := range instances {
		if r.Node == node && r.Container == container {
			return "", false
		}
	}
	if _, replicates := s.Replication.At(state.CustodyKey(system, service, container)).Replica(node); replicates {
		return "", false
	}
	c, held := s.Custody.Get(state.CustodyKey(system, service, container))
	switch {
	case !held:
		return "no service uses this data any more", false
	case c.Attempt.From == node: // the take-over may yet fail
		return "", false
	case c.Node != node && c.From != node && c.Node != "":
		return fmt.Sprintf("the service's data is on %s now", s.NodeName(c.Node)), false
	case c.Node != node && c.From != node: // it is moving from another node
		return "the service's data is moving to another node", false
	case len(instances) > 0 || s.AwaitsConversion(state.CustodyKey(system, service, container)):
		return "", false // it must still be saved, or is needed if the move fails
	}
	return "the service is not deployed", true
}

// RendezvousRank ranks a node for a service: the same on every machine, spread evenly, stable when nodes come and go.
func RendezvousRank(service, node string) string {
	sum := sha256.Sum256([]byte(service + "\x00" + node))
	return string(sum[:8])
}

// LastUsed returns when a service last left a node, as far as the history goes; else zero.
func LastUsed(s *state.State, component, node string) time.Time {
	system, _, _ := state.SplitCustodyKey(component)
	wasThere := func(key string) bool {
		r := s.Specs.At(key)
		return r.Node == node && r.CustodyKey() == component
	}
	var last time.Time
	for _, g := range s.Gens.Refs(system + "/") {
		if slices.ContainsFunc(g.Gone, wasThere) {
			last = g.At
		}
	}
	return last
}

// LackWrites returns the systems with writes that are lost or out of reach, other than those on a node. What a move or a replica has
// left on that node may then be their last copy, and State does not list it.
func LackWrites(s *state.State, node string) []string {
	systems := map[string]bool{}
	note := func(component string) {
		system, _, _ := state.SplitCustodyKey(component)
		systems[system] = true
	}
	for _, loss := range s.Losses.Refs("") {
		if loss.Node != node && !loss.Clean {
			note(loss.Component)
		}
	}
	for component, held := range s.Custody.Refs("") {
		if held.Node != node && !isDataOwnerUp(s, component) {
			note(component)
		}
	}
	return state.SortedKeys(systems)
}
