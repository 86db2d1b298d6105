package placement

import (
	"fmt"
	"slices"
)

// cut keeps the number of links between nodes small. It uses the isolation heuristic for multiway cut (Dahlhaus and
// others) on items that are linked with each other. For each node with a placed one it finds the smallest cut that
// separates the node from the others. Items on a node's side go to that node; the largest cut is left out. Each other
// item goes to the node with most of its linked ones. If none is placed, it goes to the node that can take the most. At
// the end single items move as long as that saves a link.
func (s *Solver) cut(items []int) {
	for _, i := range items { // an item with only one possible node is there; it pulls the others
		if len(s.p.Items[i].Allowed) == 1 && s.fits(i, s.p.Items[i].Allowed[0]) {
			n := s.p.Items[i].Allowed[0]
			s.explain(i, n, "this is the only node that may run the service", nil)
			s.put(i, n)
		}
	}
	placed := make([][]int, len(s.p.Items)) // what must not be moved in the end
	for i := range placed {
		placed[i] = slices.Clone(s.where[i])
	}
	for _, part := range s.components(items) {
		s.isolate(part)
		s.pull(part)
	}
	s.improve(items, placed)
}

// components returns the groups of open items that are linked with each other, in order of their first item.
func (s *Solver) components(items []int) [][]int {
	open := map[int]bool{}
	for _, i := range items {
		open[i] = s.missing(i) > 0
	}
	var parts [][]int
	for _, i := range items {
		if !open[i] {
			continue
		}
		open[i] = false
		part := []int{i}
		for k := 0; k < len(part); k++ {
			for _, j := range s.links[part[k]] {
				if open[j] {
					open[j] = false
					part = append(part, j)
				}
			}
		}
		slices.Sort(part)
		parts = append(parts, part)
	}
	return parts
}

// maxFlowWork bounds the work for the cuts of one group, in visited edges. Beyond it nothing is isolated.
const maxFlowWork = 20_000_000

// isolate gives each item to the node from which a smallest cut does not separate it.
func (s *Solver) isolate(part []int) {
	var terminals []int
	edges := 0
	for _, i := range part {
		for _, j := range s.links[i] {
			edges++
			for _, n := range s.where[j] {
				if !slices.Contains(terminals, n) {
					terminals = append(terminals, n)
				}
			}
		}
	}
	if len(terminals) < 2 || edges*edges > maxFlowWork {
		return
	}
	slices.Sort(terminals)
	sides, heaviest, most := make([][]int, len(terminals)), 0, -1
	for k, t := range terminals {
		var weight int
		if sides[k], weight = s.isolating(part, t); weight > most {
			heaviest, most = k, weight
		}
	}
	for k, t := range terminals {
		for _, i := range sides[k] {
			if k != heaviest && s.missing(i) > 0 && s.allowed(i, t) && s.fits(i, t) {
				s.explain(i, t, "placing the service on "+s.name(t)+" gives the fewest links between nodes (minimum cut)", func(int) string { return "the service would be on a different node from its linked services" })
				s.put(i, t)
			}
		}
	}
}

// isolating returns the items on a node's side of a smallest cut between it and the other nodes with placed items, and
// the cut's weight.
func (s *Solver) isolating(part []int, t int) (side []int, weight int) {
	const source, sink = 0, 1
	g := newFlow(len(part) + 2)
	vertex := map[int]int{}
	for k, i := range part {
		vertex[i] = k + 2
	}
	for _, i := range part {
		if !s.allowed(i, t) || !s.fits(i, t) {
			g.edge(vertex[i], sink, len(s.p.Links)+1, 0)
		}
		for _, j := range s.links[i] {
			if v, open := vertex[j]; open && i < j {
				g.edge(vertex[i], v, 1, 1)
			}
			for _, n := range s.where[j] {
				if n == t {
					g.edge(source, vertex[i], 1, 0)
				} else {
					g.edge(vertex[i], sink, 1, 0)
				}
			}
		}
	}
	for g.augment(source, sink) {
		weight++
	}
	reached := g.reach(source)
	for _, i := range part {
		if reached[vertex[i]] >= 0 {
			side = append(side, i)
		}
	}
	return side, weight
}

// flow is a network with whole capacities.
type flow struct {
	out  [][]int // by vertex: edges
	to   []int
	left []int // capacity that is left; edge e and e^1 are each other's reverse
}

func newFlow(vertices int) *flow { return &flow{out: make([][]int, vertices)} }

func (g *flow) edge(a, b, there, back int) {
	g.out[a], g.out[b] = append(g.out[a], len(g.to)), append(g.out[b], len(g.to)+1)
	g.to, g.left = append(g.to, b, a), append(g.left, there, back)
}

// reach returns for each vertex the edge by which it is reached from a source, over edges with capacity left; -1 if it
// is not.
func (g *flow) reach(source int) []int {
	by := slices.Repeat([]int{-1}, len(g.out))
	by[source] = 0
	for queue := []int{source}; len(queue) > 0; queue = queue[1:] {
		for _, e := range g.out[queue[0]] {
			if v := g.to[e]; g.left[e] > 0 && by[v] < 0 && v != source {
				by[v] = e
				queue = append(queue, v)
			}
		}
	}
	return by
}

// augment adds 1 to the flow, or returns false if there is no path left.
func (g *flow) augment(source, sink int) bool {
	by := g.reach(source)
	if by[sink] < 0 {
		return false
	}
	for v := sink; v != source; v = g.to[by[v]^1] {
		g.left[by[v]]--
		g.left[by[v]^1]++
	}
	return true
}

// pull places the remaining items of a group. The item with the most placed neighbours comes first, and goes to the
// node with the most of them.
func (s *Solver) pull(part []int) {
	todo := slices.DeleteFunc(slices.Clone(part), func(i int) bool { return s.missing(i) == 0 })
	pulled := make(map[int]int, len(todo)) // placed neighbours
	for _, i := range todo {
		for _, j := range s.links[i] {
			pulled[i] += len(s.where[j])
		}
	}
	for len(todo) > 0 {
		best := 0
		for k, i := range todo {
			if pulled[i] > pulled[todo[best]] {
				best = k
			}
		}
		i := todo[best]
		if pulled[i] == 0 {
			s.fillOne(todo)
		}
		for s.missing(i) > 0 && s.choose(i, s.mostLinks) {
		}
		todo = slices.DeleteFunc(todo, func(j int) bool { return j == i || s.missing(j) == 0 })
		for _, j := range s.links[i] {
			pulled[j] += len(s.where[i])
		}
	}
}

// fillOne gives as many items as possible to the node that can take the most of them, the first of several.
func (s *Solver) fillOne(items []int) {
	best, most := -1, 0
	counts := make([]int, len(s.p.Nodes))
	for _, i := range items {
		for _, n := range s.options(i) {
			counts[n] += s.p.Items[i].Size
		}
	}
	for n, c := range counts {
		if c > most {
			best, most = n, c
		}
	}
	if best < 0 {
		return
	}
	for _, i := range items {
		if s.missing(i) > 0 && s.allowed(i, best) && s.fits(i, best) {
			s.explain(i, best, fmt.Sprintf("this node can run the most of the linked services (%d instances)", most), func(int) string {
				return s.name(best) + " can run more of the linked services, or comes first in the list of nodes"
			})
			s.put(i, best)
		}
	}
}

// mostLinks chooses the node with the most items that are linked with this one, the first of several.
func (s *Solver) mostLinks(i int, options []int) (int, string, func(int) string) {
	best, most := options[0], s.linksTo(i, options[0])
	for _, n := range options[1:] {
		if l := s.linksTo(i, n); l > most {
			best, most = n, l
		}
	}
	return best, fmt.Sprintf("%d of the linked services are on this node", most), func(m int) string {
		return fmt.Sprintf("%d of the linked services are on this node, and %d on %s", s.linksTo(i, m), most, s.name(best))
	}
}

// linksTo counts the linked items of an item that have a copy on a node.
func (s *Solver) linksTo(i, n int) int {
	count := 0
	for _, j := range s.links[i] {
		if slices.Contains(s.where[j], n) {
			count++
		}
	}
	return count
}

// improve moves single copies as long as each move saves a link; copies that were there before stay. The number of
// links falls with each move, so it ends; it is bounded all the same.
func (s *Solver) improve(items []int, stay [][]int) {
	const passes = 10
	for range passes {
		better := false
		for _, i := range items {
			for _, n := range slices.Clone(s.where[i]) {
				if slices.Contains(stay[i], n) {
					continue
				}
				had := s.linksTo(i, n)
				s.remove(i, n)
				to := n
				for _, m := range s.options(i) {
					if l := s.linksTo(i, m); l > had {
						to, had = m, l
					}
				}
				if to != n {
					better = true
					s.explain(i, to, fmt.Sprintf("%d of the linked services are on this node", had), func(int) string { return "fewer of the linked services are on this node" })
				}
				s.put(i, to)
			}
		}
		if !better {
			return
		}
	}
}
