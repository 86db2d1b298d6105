package content

import (
	"math/rand/v2"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// sameZoneSourcesBeforeLeader is how many nodes of this node's zone are asked for objects before the leader.
const sameZoneSourcesBeforeLeader = 2

// objectSources returns the other nodes that are up, in the order in which to ask them for objects. If only is set, it returns just that node.
func (c *Store) objectSources(only string) []snapshotstore.Source {
	s := c.cfg.Replica.State()
	var ids []string
	for id, node := range s.Nodes.All() {
		if id != c.cfg.Node && !node.Down && (only == "" || id == only) {
			ids = append(ids, id)
		}
	}
	rand.Shuffle(len(ids), func(a, b int) { ids[a], ids[b] = ids[b], ids[a] }) // shuffling spreads the load; otherwise all nodes would fetch from the same node
	var out []snapshotstore.Source
	for _, id := range sortNodesByLikelyHolder(s, ids, c.cfg.Node, c.cfg.Replica.Leader(), c.cfg.Replica.Servers()) {
		out = append(out, source{c.cfg.Peers, id, s.Nodes.At(id).Name})
	}
	return out
}

// Sources returns a source of objects for each of the given nodes that is up, except this node. A nil list means all nodes.
func (c *Store) Sources(nodes []string) []snapshotstore.Source {
	return slices.DeleteFunc(c.objectSources(""), func(from snapshotstore.Source) bool { return nodes != nil && !slices.Contains(nodes, from.(source).id) })
}

// sortNodesByLikelyHolder orders nodes so that few are asked in vain, since each costs a handshake. First come a few nodes of self's zone, then the leader
// and the voters (which hold all deployed packages), then the rest of the zone, then all others.
func sortNodesByLikelyHolder(s *state.State, ids []string, self, leader string, servers []raftfsm.Server) []string {
	zone := s.Nodes.At(self).Zone()
	near := func(id string) bool { return zone != "" && s.Nodes.At(id).Zone() == zone }
	rank := func(id string) int {
		votes := slices.ContainsFunc(servers, func(v raftfsm.Server) bool { return v.ID == id && v.Voter })
		return slices.Index([]bool{id == leader, votes, near(id), true}, true)
	}
	var first, rest []string
	for _, id := range slices.SortedStableFunc(slices.Values(ids), func(a, b string) int { return rank(a) - rank(b) }) {
		if near(id) && len(first) < sameZoneSourcesBeforeLeader {
			first = append(first, id)
		} else {
			rest = append(rest, id)
		}
	}
	return append(first, rest...)
}
