package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// skippedSnapshotText is the text by which the CLI recognizes a warning of plan.DescribeSkippedSnapshot. The volume's name precedes it.
const skippedSnapshotText = " gets no snapshot before this update"

// waitsForSnapshotPrefix begins the status reason of an instance whose pre-update snapshot is taking a long time.
const waitsForSnapshotPrefix = "it waits for a snapshot of "

func isStillStarting(in api.Instance) bool {
	return in.Phase == api.PhaseStarting || in.StartIncomplete
}

// newStartupWarnings returns a line for each instance warning not yet shown, such as that a new version answers with errors. Until the deployment has
// settled, it considers only instances that are starting.
func (w *watcher) newStartupWarnings(s api.Status, settled bool) (lines []string) {
	told := map[string]bool{}
	for _, in := range s.Instances {
		in.StartWarning = dropAnnouncedWarnings(in.StartWarning, w.planWarnings)
		key := in.Service + " " + in.StartWarning
		if in.StartWarning == "" || in.Obsolete || told[in.Service] || !settled && !isStillStarting(in) {
			continue
		}
		if told[in.Service] = true; !w.warned[key] {
			w.warned[key] = true
			see := "logs " + oneLine(in.Service)
			if strings.Contains(in.StartWarning, skippedSnapshotText) {
				see = "snapshots"
			}
			lines = append(lines, w.adaptHintToCommandLine(fmt.Sprintf("%s %s on %s: %s. See isonomia %s", w.paint().yellow("Warning:"), oneLine(in.Service), oneLine(in.Node), oneLine(in.StartWarning), see)))
		}
	}
	return lines
}

// dropAnnouncedWarnings removes the skipped-snapshot warnings that the plan already showed. It compares prefixes, since their figures may differ.
func dropAnnouncedWarnings(warnings string, planned []string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(warnings, "; "), func(warning string) bool {
		store, _, isSkip := strings.Cut(warning, skippedSnapshotText)
		return isSkip && slices.ContainsFunc(planned, func(told string) bool { return strings.HasPrefix(told, store+skippedSnapshotText) })
	}), "; ")
}
