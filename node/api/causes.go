package api

// ProblemGroup is a root-cause problem together with the problems that it causes.
type ProblemGroup struct {
	Cause Problem
	// Members are indexes into the list that was grouped: first the cause, if the list has it, then its consequences.
	Members []int
	// Severity is the severity of the group's most urgent problem.
	Severity string
}

// GroupByCause groups problems, sorted most urgent first, by their root cause. Each group takes the position of its most urgent member, even if the
// cause itself is not in the list.
func GroupByCause(problems []Problem) (groups []ProblemGroup) {
	type identity struct{ code, system, service, node, message string }
	index := map[identity]int{}
	for i, p := range problems {
		cause := p
		if p.Cause != nil {
			cause = *p.Cause
		}
		id := identity{cause.Code, cause.System, cause.Service, cause.Node, cause.Message}
		if _, known := index[id]; !known {
			index[id], groups = len(groups), append(groups, ProblemGroup{Cause: cause, Severity: p.Severity})
		}
		if g := &groups[index[id]]; p.Cause == nil {
			g.Members = append([]int{i}, g.Members...)
		} else {
			g.Members = append(g.Members, i)
		}
	}
	return groups
}
