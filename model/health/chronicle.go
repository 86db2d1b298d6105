package health

import (
	"maps"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// OpenProblems holds, by alert id, the problems for which this node has recorded a "began" event but no "ended" event yet. The leader records
// beginnings, and each node ends the problems that it began, so a change of leader leaves none open.
type OpenProblems map[string]state.Alert

// maxOpenProblems limits the problems that get "began" events, so that a large outage does not displace all other events.
const maxOpenProblems = 200

// After returns the open problems after one more check, and the problems that began and ended. present lists the current problems, from AlertsOf.
// Problems with the severity Info get no events.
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
