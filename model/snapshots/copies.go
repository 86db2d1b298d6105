package snapshots

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// NeedsSecondHolder reports whether a snapshot that is being restored must be stored on two nodes. That applies to a server with replicas and to its
// databases, because the restore has to continue after a failover.
func NeedsSecondHolder(s *state.State, component string) bool {
	return len(s.Replication.At(cmp.Or(s.Custody.At(component).Carrier, component)).Replicas) > 0
}

// Hosts reports whether a node stores the data of a volume or database (component), or is about to receive it.
func Hosts(s *state.State, node, component string) bool {
	system, service, container := state.SplitCustodyKey(component)
	_, replicates := s.Replication.At(component).Replica(node)
	return s.Custody.At(component).Node == node || replicates ||
		slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return r.Node == node && r.Container == container })
}

// Garbage returns why a service's data on a node is no longer needed, or "" if it must stay. last reports whether it is the only copy, which is true
// for an undeployed service, but not for a copy that a move left behind.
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
	case c.Attempt.From == node: // keep the old data, because the failover to another node may still fail
		return "", false
	case c.Node != node && c.From != node && c.Node != "":
		return fmt.Sprintf("the service's data is on %s now", s.NodeName(c.Node)), false
	case c.Node != node && c.From != node: // the data is being moved from another node
		return "the service's data is moving to another node", false
	case len(instances) > 0 || s.AwaitsConversion(state.CustodyKey(system, service, container)):
		return "", false // the data must still be snapshotted, or is needed if the move fails
	}
	return "the service is not deployed", true
}

// RendezvousRank ranks a node for a service by rendezvous hashing: equal on every machine, evenly spread, and stable when nodes join or leave.
func RendezvousRank(service, node string) string {
	sum := sha256.Sum256([]byte(service + "\x00" + node))
	return string(sum[:8])
}

// LastUsed returns when a service last left a node, or the zero time if the deployment history does not show that.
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

// LackWrites returns the systems that have lost or unreachable writes, apart from those on the given node. Files that a move or a replica left on
// that node may then be the last copy of those writes, although State does not list them.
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
