package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// skippedSnapshot follows the name of a store in the warnings of plan.DescribeSkippedSnapshot.
const skippedSnapshot = " gets no snapshot before this update"

// waitsForSnapshot begins the reason of an instance whose snapshot before an update takes long.
const waitsForSnapshot = "it waits for a snapshot of "

func isStillStarting(in api.Instance) bool {
	return in.Phase == api.PhaseStarting || in.StartIncomplete
}

// startWarnings returns a line for each warning that was not shown yet, such as that a new version answers with errors.
// Until the deployment has settled, only instances that are starting count.
func (w *watcher) startWarnings(s api.Status, settled bool) (lines []string) {
	told := map[string]bool{}
	for _, in := range s.Instances {
		in.StartWarning = withoutPlanned(in.StartWarning, w.planWarnings)
		key := in.Service + " " + in.StartWarning
		if in.StartWarning == "" || in.Obsolete || told[in.Service] || !settled && !isStillStarting(in) {
			continue
		}
		if told[in.Service] = true; !w.warned[key] {
			w.warned[key] = true
			see := "logs " + oneLine(in.Service)
			if strings.Contains(in.StartWarning, skippedSnapshot) {
				see = "snapshots"
			}
			lines = append(lines, w.hinted(fmt.Sprintf("%s %s on %s: %s. See isonomia %s", w.paint().yellow("Warning:"), oneLine(in.Service), oneLine(in.Node), oneLine(in.StartWarning), see)))
		}
	}
	return lines
}

// withoutPlanned removes from an instance's warnings each skipped snapshot that the plan has announced. Their figures may differ.
func withoutPlanned(warnings string, planned []string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(warnings, "; "), func(warning string) bool {
		store, _, isSkip := strings.Cut(warning, skippedSnapshot)
		return isSkip && slices.ContainsFunc(planned, func(told string) bool { return strings.HasPrefix(told, store+skippedSnapshot) })
	}), "; ")
}
