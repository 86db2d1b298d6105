package health

import (
	"maps"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// OpenProblems are those whose beginning a node has recorded, and not yet their end; by the ids of their alerts.
// The leader records beginnings, and each node the ends of its own. So a change of leaders leaves none open.
type OpenProblems map[string]state.Alert

// maxOpenProblems keeps a large outage from displacing all other events.
const maxOpenProblems = 200

// After returns what one look changes. present comes from AlertsOf. Problems that only inform have no events.
func (open OpenProblems) After(s *state.State, seen Observations, present []state.Alert) (then OpenProblems, begun, ended []state.Alert) {
	then = OpenProblems{}
	maps.Copy(then, open)
	lasts := map[string]bool{}
	for _, a := range present {
		lasts[a.ID] = true
		_, isOpen := then[a.ID]
		mayRecord := seen.Leader == seen.Self || Code(a.Code) == NoQuorum
		if !isOpen && mayRecord && Severity(a.Severity) != Info && len(then) < maxOpenProblems {
			a.Came = seen.Now
			then[a.ID] = a
			begun = append(begun, a)
		}
	}
	hidden := Hidden(s, seen, present)
	for _, id := range state.SortedKeys(open) {
		if seen.Leader != "" && !lasts[id] && !hidden(open[id]) {
			delete(then, id)
			ended = append(ended, open[id])
		}
	}
	return then, begun, ended
}
