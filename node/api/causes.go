package api

// ProblemGroup is a problem with those that follow from it.
type ProblemGroup struct {
	Cause Problem
	// Members are indexes into the list that was grouped: first the cause, if the list has it, then its consequences.
	Members []int
	// Severity is that of the first member in the list, which is the most urgent one.
	Severity string
}

// GroupByCause groups a list that has the most urgent problems first. A cause takes the place of its most urgent
// consequence, also if the list itself lacks it.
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
