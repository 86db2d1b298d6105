package placement

import (
	"cmp"
	"fmt"
	"slices"
)

// The strategies that place one copy after the other.

func (s *Solver) chooser() chooser {
	switch s.p.Strategy {
	case RoundRobin:
		return s.roundRobin
	case Greedy:
		return s.greedy
	case HighestBidder:
		return s.highestBidder
	case LowestBidder:
		return s.lowestBidder
	}
	return s.spread
}

// spread takes the node with the fewest instances; copies of one item go to different zones first. Ties by rank.
func (s *Solver) spread(i int, options []int) (int, string, func(int) string) {
	options = s.roomiest(options, i)
	best, inZone := options[0], s.inZone(i, options[0])
	for _, n := range options[1:] {
		z := s.inZone(i, n)
		if c := cmp.Or(cmp.Compare(z, inZone), cmp.Compare(s.load[n], s.load[best])); c < 0 || c == 0 && s.outranks(i, n, best) {
			best, inZone = n, z
		}
	}
	return best, fmt.Sprintf("this node has the fewest instances (%d)", s.load[best]), func(m int) string {
		switch {
		case s.inZone(i, m) > inZone:
			return "the node's zone already has an instance of the service"
		case s.load[m] > s.load[best]:
			return fmt.Sprintf("this node has %d instances, and %s had only %d", s.load[m], s.name(best), s.load[best])
		}
		return "this node has as few instances as " + s.name(best) + ", but lost the tie-break for this service"
	}
}

// roomiest returns those of the nodes that have the headroom for items, or else lack the least.
func (s *Solver) roomiest(nodes []int, items ...int) []int {
	var footprint int64
	for _, i := range items {
		footprint += s.p.Items[i].Footprint
	}
	if footprint == 0 {
		return nodes
	}
	lack := func(n int) int64 { return max(0, footprint+s.added[n]-s.p.Nodes[n].Headroom) }
	least := lack(slices.MinFunc(nodes, func(a, b int) int { return cmp.Compare(lack(a), lack(b)) }))
	return slices.DeleteFunc(slices.Clone(nodes), func(n int) bool { return lack(n) > least })
}

// inZone counts the copies of an item in the zone of a node: the first domain, where there is one.
func (s *Solver) inZone(i, n int) int {
	if len(s.p.Domains) == 0 || len(s.where[i]) == 0 {
		return 0
	}
	count := 0
	for _, m := range s.where[i] {
		if s.together(1, m, n) {
			count++
		}
	}
	return count
}

// outranks reports whether node a comes before node b for an item when all else is equal.
func (s *Solver) outranks(i, a, b int) bool {
	x, y := mixed(s.itemRnk[i], s.nodeRnk[a]), mixed(s.itemRnk[i], s.nodeRnk[b])
	return x < y || x == y && s.p.Nodes[a].ID < s.p.Nodes[b].ID
}

// roundRobin takes the next node of the item's own list, after the node that was chosen last for any item. If that is
// not in the list, it takes the first one.
func (s *Solver) roundRobin(i int, options []int) (int, string, func(int) string) {
	n, why := options[0], "this is the first node that may run the service"
	list := s.p.Items[i].Allowed
	if at, in := slices.BinarySearch(list, s.last); in && s.last >= 0 {
		for k := range list {
			if next := list[(at+1+k)%len(list)]; slices.Contains(options, next) {
				n, why = next, "in round-robin order, this node comes after "+s.name(s.last)
				break
			}
		}
	}
	return n, why, func(int) string { return "the next node in round-robin order was " + s.name(n) }
}

// greedy takes the first node with room.
func (s *Solver) greedy(_ int, options []int) (int, string, func(int) string) {
	n := options[0]
	return n, "this is the first node with enough free capacity", func(int) string { return s.name(n) + " comes first in the list of nodes and has enough free capacity" }
}

func (s *Solver) highestBidder(_ int, options []int) (int, string, func(int) string) {
	n := slices.MaxFunc(options, func(a, b int) int { return cmp.Compare(s.bid(a), s.bid(b)) })
	return n, "this node has the most free capacity, " + s.amount(s.p.Dimension, s.bid(n)), s.whyOutbid(n, s.bid(n), "less")
}

func (s *Solver) lowestBidder(_ int, options []int) (int, string, func(int) string) {
	n := slices.MinFunc(options, func(a, b int) int { return cmp.Compare(s.bid(a), s.bid(b)) })
	return n, "this node has the least free capacity that is still enough, " + s.amount(s.p.Dimension, s.bid(n)), s.whyOutbid(n, s.bid(n), "more")
}

// bid returns how much a node has left of the resource with which it bids.
func (s *Solver) bid(n int) int64 { return at(s.free[n], s.p.Dimension) }

func (s *Solver) whyOutbid(n int, won int64, how string) func(int) string {
	return func(m int) string {
		if s.bid(m) == won {
			return "this node has as much free capacity as " + s.name(n) + ", which comes first in the list of nodes"
		}
		return fmt.Sprintf("this node has %s free, %s than %s with %s", s.amount(s.p.Dimension, s.bid(m)), how, s.name(n), s.amount(s.p.Dimension, won))
	}
}

// cover approximates the cheapest set of nodes that can have all items. Again and again it takes the node with the
// smallest cost for each instance that it can take, the first of several, and fills it. A node that has items already
// costs nothing more. A node that can take nothing is skipped, so it ends.
func (s *Solver) cover(items []int) {
	takes := make([]int, len(s.p.Nodes)) // instances, or more where rules keep some away
	done := make([]bool, len(s.p.Nodes))
	for _, i := range items {
		s.count(i, done, func(n int) { takes[n] += s.p.Items[i].Size })
	}
	for {
		best := -1
		for n := range s.p.Nodes {
			// cost/takes < cost of the best/takes of the best, without a division
			if takes[n] > 0 && (best < 0 || s.price(n)*int64(takes[best]) < s.price(best)*int64(takes[n])) {
				best = n
			}
		}
		if best < 0 {
			return
		}
		if now := s.couldTake(items, best); now != takes[best] {
			takes[best] = now
			continue
		}
		price, could := s.price(best), takes[best]
		done[best], takes[best] = true, 0
		for _, i := range items {
			if s.missing(i) == 0 || !s.allowed(i, best) || !s.fits(i, best) {
				continue
			}
			s.explain(i, best, fmt.Sprintf("this node has the lowest cost per instance: its cost is %s, and it can run %d of the instances that were not placed yet", s.cost(price), could), func(int) string {
				return s.name(best) + " costs less for each instance that it can run, or comes first in the list of nodes"
			})
			s.put(i, best)
			if s.missing(i) == 0 {
				s.count(i, done, func(n int) { takes[n] -= s.p.Items[i].Size })
			}
		}
	}
}

// count visits the nodes that are not done, have room for an item, and have no copy of it.
func (s *Solver) count(i int, done []bool, visit func(n int)) {
	for _, n := range s.p.Items[i].Allowed {
		if !done[n] && s.room(i, n) && !slices.Contains(s.where[i], n) {
			visit(n)
		}
	}
}

// maxPrice keeps products of costs from overflowing.
const maxPrice = 1e13

func (s *Solver) price(n int) int64 {
	if s.used[n] > 0 {
		return 0
	}
	return min(max(s.p.Nodes[n].Cost, 0), maxPrice)
}

// couldTake counts the instances that a node could take if each item were alone.
func (s *Solver) couldTake(items []int, n int) int {
	count := 0
	for _, i := range items {
		if s.missing(i) > 0 && s.allowed(i, n) && s.fits(i, n) {
			count += s.p.Items[i].Size
		}
	}
	return count
}

// colour is DSATUR, with nodes as colours. The next item is that with the most colours among its linked ones; of
// several, the one with the most links. It gets the first node that none of them has. That linked items are apart is a
// rule like others (see New). So if this heuristic fails, making room may still help.
func (s *Solver) colour(items []int) {
	todo := slices.Clone(items)
	colours := make([]int, len(s.p.Items))
	for _, i := range todo {
		colours[i] = s.coloursAround(i)
	}
	for len(todo) > 0 {
		best := 0
		for k, i := range todo {
			b := todo[best]
			if colours[i] > colours[b] || colours[i] == colours[b] && len(s.links[i]) > len(s.links[b]) {
				best = k
			}
		}
		i := todo[best]
		todo = slices.Delete(todo, best, best+1)
		for s.missing(i) > 0 && s.choose(i, func(_ int, options []int) (int, string, func(int) string) {
			n := options[0]
			return n, "this is the first node that runs no linked service", func(int) string { return s.name(n) + " comes first in the list of nodes" }
		}) {
		}
		for _, j := range s.links[i] {
			colours[j] = s.coloursAround(j)
		}
	}
}

func (s *Solver) coloursAround(i int) int {
	var seen []int
	for _, j := range s.links[i] {
		for _, n := range s.where[j] {
			if !slices.Contains(seen, n) {
				seen = append(seen, n)
			}
		}
	}
	return len(seen)
}
