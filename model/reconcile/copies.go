package reconcile

import (
	"cmp"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Copies are the answers of nodes, by id. A node that has not answered has no entry.
type Copies map[string]state.ServerCopy

// BestCopies is the one procedure that chooses a primary. It returns the nodes that are up and could have the next one, the best first.
// What the log knows to have every acknowledged commit goes before all else. Then comes health, then the timeline, then the end of the WAL.
// Other data count only if their node has answered, and they are of the present lineage.
func BestCopies(s *state.State, component string, copies Copies) (nodes []string) {
	all, lineage := s.Replication.At(component), presentLineage(s, component)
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
		if !replica.HasAll() { // a node in trouble can hand the server on, but lost commits stay lost
			return []int{1, oneIf(!answered)}
		}
		return []int{0, oneIf(slices.Contains(all.Suspects, id)), oneIf(replica.Problem != "" || !n.Takes() || n.TakesNothingNew() != ""), oneIf(!answered)}
	}
	slices.SortStableFunc(nodes, func(a, b string) int {
		return cmp.Or(slices.Compare(flaws(a), flaws(b)), copies[b].Compare(copies[a]))
	})
	return nodes
}

func oneIf(holds bool) int {
	if holds {
		return 1
	}
	return 0
}

// presentLineage returns that of a server's newest chain; "" if it has none.
func presentLineage(s *state.State, component string) string {
	chain, _ := s.NewestSnapshot(component, state.Snapshot.IsChain)
	return chain.Archive.Lineage
}

// promotionTurn is how long a replica leaves the promotion to each one that is better.
const promotionTurn = 3 * time.Second

// Promotion is PromotionAmong for a node that knows nothing of the other copies.
func Promotion(s *state.State, component, self string) (cmd state.Promote, delay time.Duration, due bool) {
	return PromotionAmong(s, component, self, nil)
}

// PromotionAmong returns the command with which a node takes the place of a fenced or deposed primary. The node proposes it once due
// has been true for the given delay, and only if it has the data.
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
	return cmd, time.Duration(slices.Index(append(best, self), self)) * promotionTurn, true
}

// Opening is what a primary does that has compared its data with its replicas' before a start.
type Opening int

// Openings.
const (
	Open          Opening = iota
	OpenLater             // no replica that would know of lost WAL has answered
	OpenUnchecked         // on a new timeline, so that a replica which has more never takes other WAL for its own
	StandBack             // a replica has more
)

// ComparePatience is how long a server that is not strict waits for a replica after a crash.
const ComparePatience = 10 * time.Second

// DecideOpening compares a stopped primary's data with those of its replicas. A disk may forget what it has confirmed.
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

// HadMore is the Why of the stray snapshot of a replica that was ahead of a primary which opened unchecked.
const HadMore = "a replica had commits that its primary had lost"

// HasLostCommits reports whether a snapshot is such a stray. Those from before Version 17 tell it only by their text.
func HasLostCommits(snap state.Snapshot) bool {
	return snap.Kind().IsStray() && (snap.Worth == state.WorthLostCommits || snap.Why == HadMore)
}
