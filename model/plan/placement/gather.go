package placement

import (
	"cmp"
	"slices"
)

// placeAffinityGroups places the given items that belong to a set in Problem.Together on as few nodes as it can. It moves no placed item.
func (s *Solver) placeAffinityGroups(items []int) {
	if len(s.p.Together) == 0 {
		return
	}
	due := make([]bool, len(s.p.Items))
	for _, i := range items {
		due[i] = true
	}
	for _, set := range s.p.Together {
		open := slices.DeleteFunc(s.open(set), func(i int) bool { return !due[i] })
		slices.SortStableFunc(open, func(a, b int) int { return cmp.Compare(s.p.Items[b].Weight, s.p.Items[a].Weight) })
		for len(open) > 0 && s.placeOnBestNode(set, open) {
			open = s.open(open)
		}
	}
}

// placeOnBestNode puts unplaced items on the node that then holds the most weight of their set. It returns false if no node takes any.
func (s *Solver) placeOnBestNode(set, open []int) bool {
	var best []int
	var most int64
	for n := range s.p.Nodes {
		added := s.putFittingItems(open, n)
		weight := s.totalWeightOnNode(set, n)
		for _, i := range added {
			s.remove(i, n)
		}
		switch {
		case len(added) == 0 || weight < most:
		case weight > most:
			most = weight
			best = []int{n}
		default:
			best = append(best, n)
		}
	}
	if len(best) == 0 {
		return false
	}
	n, _, _ := s.spread(open[0], s.roomiest(best, open...))
	for _, i := range s.putFittingItems(open, n) {
		s.explain(i, n, "the services of the application stay on one node, because their data cannot fail over", func(int) string { return "the rest of the application is on " + s.name(n) })
	}
	return true
}

func (s *Solver) putFittingItems(items []int, n int) (added []int) {
	for _, i := range items {
		if s.allowed(i, n) && s.fits(i, n) && !slices.Contains(s.p.Items[i].Avoided, n) {
			s.put(i, n)
			added = append(added, i)
		}
	}
	return added
}

func (s *Solver) totalWeightOnNode(items []int, n int) (weight int64) {
	for _, i := range items {
		if slices.Contains(s.where[i], n) {
			weight += s.p.Items[i].Weight
		}
	}
	return weight
}
