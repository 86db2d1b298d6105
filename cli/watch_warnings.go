package cli

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func isStillStarting(in api.Instance) bool {
	return in.Phase == api.PhaseStarting || in.StartIncomplete
}

// startWarnings returns a line for each warning that was not shown yet, such as that a new version answers with errors.
// Until the deployment has settled, only instances that are starting count.
func (w *watcher) startWarnings(s api.Status, settled bool) (lines []string) {
	told := map[string]bool{}
	for _, in := range s.Instances {
		key := in.Service + " " + in.StartWarning
		if in.StartWarning == "" || in.Obsolete || told[in.Service] || !settled && !isStillStarting(in) {
			continue
		}
		if told[in.Service] = true; !w.warned[key] {
			w.warned[key] = true
			lines = append(lines, w.hinted(fmt.Sprintf("%s %s on %s: %s. See isonomia logs %[2]s", w.paint().yellow("Warning:"), oneLine(in.Service), oneLine(in.Node), oneLine(in.StartWarning))))
		}
	}
	return lines
}
