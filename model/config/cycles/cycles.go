// Package cycles finds dependency cycles among services.
package cycles

import "slices"

// Find returns one shortest cycle for each group of services that all wait for each other. edges returns the services that one waits for.
// In a cycle each service waits for the next, and the last one for the first.
func Find(names []string, edges func(string) []string) (cycles [][]string) {
	for _, knot := range knots(names, edges) {
		cycles = append(cycles, shortestCycle(edges, knot))
	}
	return cycles
}

// knots returns the strongly connected components that contain a cycle, each in name order. It is Tarjan's algorithm
// with an explicit stack, because chains may be long.
func knots(names []string, edges func(string) []string) [][]string {
	t := tarjan{index: map[string]int{}, low: map[string]int{}, on: map[string]bool{}, edges: edges}
	for _, name := range names {
		if _, seen := t.index[name]; !seen {
			t.visit(name)
		}
	}
	return t.knots
}

type tarjan struct {
	index, low map[string]int
	on         map[string]bool
	stack      []string
	edges      func(string) []string
	knots      [][]string
}

// visited is a service whose edges are being followed.
type visited struct {
	name string
	rest []string
	self bool // it waits for itself
}

func (t *tarjan) enter(name string) *visited {
	t.index[name], t.low[name] = len(t.index), len(t.index)
	t.stack, t.on[name] = append(t.stack, name), true
	return &visited{name: name, rest: t.edges(name)}
}

func (t *tarjan) visit(root string) {
	calls := []*visited{t.enter(root)}
	for len(calls) > 0 {
		v := calls[len(calls)-1]
		if len(v.rest) == 0 {
			t.leave(v)
			if calls = calls[:len(calls)-1]; len(calls) > 0 {
				up := calls[len(calls)-1].name
				t.low[up] = min(t.low[up], t.low[v.name])
			}
			continue
		}
		to := v.rest[0]
		v.rest, v.self = v.rest[1:], v.self || to == v.name
		if _, seen := t.index[to]; !seen {
			calls = append(calls, t.enter(to))
		} else if t.on[to] {
			t.low[v.name] = min(t.low[v.name], t.index[to])
		}
	}
}

func (t *tarjan) leave(v *visited) {
	if t.low[v.name] != t.index[v.name] {
		return
	}
	start := len(t.stack) - 1
	for t.stack[start] != v.name {
		start--
	}
	knot := slices.Clone(t.stack[start:])
	t.stack = t.stack[:start]
	for _, name := range knot {
		t.on[name] = false
	}
	if len(knot) > 1 || v.self {
		slices.Sort(knot)
		t.knots = append(t.knots, knot)
	}
}

// shortestCycle returns a shortest cycle through the first service of a knot. The search is breadth-first, so the
// result is always the same.
func shortestCycle(edges func(string) []string, knot []string) []string {
	in := map[string]bool{}
	for _, name := range knot {
		in[name] = true
	}
	came := map[string]string{}
	for queue := []string{knot[0]}; len(queue) > 0; queue = queue[1:] {
		for _, to := range edges(queue[0]) {
			if _, seen := came[to]; seen || !in[to] {
				continue
			}
			came[to] = queue[0]
			if to == knot[0] {
				return trail(came, to)
			}
			queue = append(queue, to)
		}
	}
	return nil
}

// trail goes back from a service to itself.
func trail(came map[string]string, to string) []string {
	var out []string
	for at := to; ; {
		at = came[at]
		if out = append(out, at); at == to {
			slices.Reverse(out)
			return out
		}
	}
}
