package reconcile

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// ReplicatedServer returns the instance from which a component's replicas take their settings and the primary's address: the running primary, or else
// the next one. runs is false if the server is stopped or not deployed.
func ReplicatedServer(s *state.State, component string) (server state.Instance, runs bool) {
	system, service, _ := state.SplitCustodyKey(component)
	primary, best := s.Replication.At(component).Primary, -1
	for _, r := range s.ServiceInstances(system, service) {
		if !r.Replicates || r.CustodyKey() != component || r.IsSaver() {
			continue
		}
		rank := 0
		for _, merit := range []bool{r.Node == primary, r.Phase.Alive(), !r.Obsolete} {
			if rank *= 2; merit {
				rank++
			}
		}
		if rank > best {
			server, best = r, rank
		}
		runs = runs || r.RunsServer(component)
	}
	if server.Reloading != nil { // a replica must not start with a new setting that the primary may still reject
		server.Spec.Settings = server.Reloading.Accepted
	}
	return server, runs
}

// MayFollow reports whether a node may turn its copy of the data into a replica. It may not if that copy is, or could again become, the authoritative
// one.
func MayFollow(s *state.State, component, node string) bool {
	held := s.Custody.At(component)
	return held.Node != "" && held.Node != node && held.From != node && held.Attempt.From != node
}

// MaySwitchOver reports whether a server can move to a node by a switchover: its primary is active on another node, and its data is not being
// replaced.
func MaySwitchOver(s *state.State, component, to string) bool {
	held := s.Custody.At(component)
	server, _ := ReplicatedServer(s, component)
	return MayFollow(s, component, to) && held.Wanted == "" && held.Next == "" && server.Node == held.Node && server.Phase == state.Active
}

// ReplicaMayBeNewest reports whether a replica may have commits that exist nowhere else. That is the case if the server has continued without them,
// either from a snapshot in a take-over or with no data.
func ReplicaMayBeNewest(s *state.State, component, lineage string) bool {
	timeline := s.Custody.At(component).Timeline
	_, continued := s.Copies(component).Best(func(x state.Copy) bool {
		leadsToPresent := x.Snapshot.Timeline == timeline || !state.WasTakenOver(timeline)
		return x.IsStored() && x.Snapshot.Archive.Lineage == lineage && leadsToPresent
	})
	return !continued || s.IsLost(component) || RestoresUnsaved(s, component)
}

// RestoresUnsaved reports whether a server is being restored from a snapshot although no live node has a final snapshot of its former primary.
func RestoresUnsaved(s *state.State, component string) bool {
	held := s.Custody.At(component)
	last, saved := s.NewestSnapshot(component, func(x state.Snapshot) bool { return x.Timeline != held.Timeline && x.Kind().ServesTakeOver() })
	return held.Snapshot != "" && held.From == "" && (!saved || last.IsChain() || !state.HeldByOther(s, last, ""))
}

// FormerPrimaryGrace is how long a primary may take to shut down after losing its lease or its instance, before it is killed. While it hangs, the
// clients on its own node hang too.
const FormerPrimaryGrace = 15 * time.Second
