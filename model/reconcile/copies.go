package reconcile

import (
	"cmp"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Copies has each node's report about its copy of a replicated server, by node id. A node that has not answered has no entry.
type Copies map[string]state.ServerCopy

// BestCopies is the only place that chooses a new primary. It returns the live nodes that could become primary, the best first. Replicas that State
// records as having every acknowledged commit come first; ties are broken by health, timeline and the end of the WAL. Any other copy counts only if
// its node has answered, and the copy is of the server's current lineage.
func BestCopies(s *state.State, component string, copies Copies) (nodes []string) {
	all, lineage := s.Replication.At(component), currentDatabaseLineage(s, component)
	for _, id := range slices.Concat(all.Nodes(), state.SortedKeys(copies)) {
		replica, named := all.Replica(id)
		c, answered := copies[id]
		related := answered && (c.Lineage == lineage || lineage == "" && named)
		up := s.IsMember(id) && !s.Nodes.At(id).Down
		if up && id != all.Primary && c.Fault == "" && (replica.HasAll() || replica.Unproven || related) && !slices.Contains(nodes, id) {
			nodes = append(nodes, id)
		}
	}
	flaws := func(id string) []int {
		n := s.Nodes.At(id)
		replica, _ := all.Replica(id)
		_, answered := copies[id]
		if !replica.HasAll() { // ignore the replica's health: a primary can be moved later, but lost commits stay lost
			return []int{1, boolToInt(!answered)}
		}
		return []int{0, boolToInt(slices.Contains(all.Suspects, id)), boolToInt(replica.Problem != "" || !n.Takes() || n.TakesNothingNew() != ""), boolToInt(!answered)}
	}
	slices.SortStableFunc(nodes, func(a, b string) int {
		return cmp.Or(slices.Compare(flaws(a), flaws(b)), copies[b].Compare(copies[a]))
	})
	return nodes
}

func boolToInt(holds bool) int {
	if holds {
		return 1
	}
	return 0
}

// currentDatabaseLineage returns the lineage (the identity of the database cluster) of a server's newest WAL chain, or "" if it has no chain.
func currentDatabaseLineage(s *state.State, component string) string {
	chain, _ := s.NewestSnapshot(component, state.Snapshot.IsChain)
	return chain.Archive.Lineage
}

// promotionDelayPerRank is how long a replica waits for each better replica to promote itself first.
const promotionDelayPerRank = 3 * time.Second

// Promotion returns the command with which this node replaces a failed primary, like PromotionAmong, but without reports on other nodes' copies.
func Promotion(s *state.State, component, self string) (cmd state.Promote, delay time.Duration, due bool) {
	return PromotionAmong(s, component, self, nil)
}

// PromotionAmong returns the command with which this node replaces a fenced or deposed primary. The node must propose it only after due has been true
// for the returned delay, and only if it has the data.
func PromotionAmong(s *state.State, component, self string, copies Copies) (cmd state.Promote, delay time.Duration, due bool) {
	all := s.Replication.At(component)
	replica, _ := all.Replica(self)
	cmd = state.Promote{Component: component, Node: self, Base: replica.Revision}
	allowed := s.PolicyOf(component).TakeOver >= 0
	if all.Deposed {
		allowed = slices.Contains(Successors(s, component), self)
	}
	if !allowed || state.CanPromote(s, cmd) != "" {
		return cmd, 0, false
	}
	best := BestCopies(s, component, copies)
	return cmd, time.Duration(slices.Index(append(best, self), self)) * promotionDelayPerRank, true
}

// Opening says whether a replicated database's primary starts, waits or stands back, after comparing its data with that of its replicas.
type Opening int

// What a database's primary may do after comparing its data with that of its replicas.
const (
	Open          Opening = iota
	OpenLater             // wait: no in-sync replica has answered, so WAL may have been lost unnoticed
	OpenUnchecked         // start on a new timeline, so that a replica which is ahead cannot mistake the new WAL for its own
	StandBack             // do not start: a replica has newer data
)

// ComparePatience is how long a crashed primary waits for a replica to compare its data with, unless the server is strict.
const ComparePatience = 10 * time.Second

// DecideOpening compares a stopped primary's data with that of its replicas, because a disk may lose writes that it has acknowledged.
func DecideOpening(s *state.State, component string, own state.ServerCopy, copies Copies, waited time.Duration) (_ Opening, ahead string) {
	best, checked, awaited := own, false, false
	for _, replica := range s.Replication.At(component).Replicas {
		c, answered := copies[replica.Node]
		comparable := answered && c.Fault == "" && c.Lineage == own.Lineage
		if comparable && c.Standby && c.Compare(best) > 0 {
			best, ahead = c, replica.Node
		}
		checked, awaited = checked || comparable && replica.HasAll(), awaited || !answered && replica.HasAll()
	}
	switch {
	case ahead != "":
		return StandBack, ahead
	case own.Clean || checked || !awaited:
		return Open, ""
	case s.PolicyOf(component).Strict || waited < ComparePatience:
		return OpenLater, ""
	}
	return OpenUnchecked, ""
}

// HadMore is the reason recorded for a stray snapshot of a replica that was ahead of its primary, which had started unchecked.
const HadMore = "a replica had commits that its primary had lost"

// HasLostCommits reports whether a snapshot saved a replica that was ahead of its primary. Before State version 17, only the text of Why shows that.
func HasLostCommits(snap state.Snapshot) bool {
	return snap.Kind().IsStray() && (snap.Worth == state.WorthLostCommits || snap.Why == HadMore)
}
