package cli

import (
	"fmt"
	"maps"
	"strings"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func isStillStarting(in api.Instance) bool {
	return in.Phase == api.PhaseStarting || in.StartIncomplete
}

// newStartupWarnings returns a line for each instance warning not yet shown, such as that a new version answers with errors. Until the deployment has
// settled, it considers only instances that are starting.
func (w *watcher) newStartupWarnings(s api.Status, settled bool) (lines []string) {
	told := map[string]bool{}
	for _, in := range s.Instances {
		in = withoutAnnouncedSkips(in, w.announcedSkips)
		key := in.Service + " " + in.StartWarning
		if in.StartWarning == "" || in.Obsolete || told[in.Service] || !settled && !isStillStarting(in) {
			continue
		}
		if told[in.Service] = true; !w.warned[key] {
			w.warned[key] = true
			see := "logs " + oneLine(in.Service)
			if len(in.SkippedSnapshots) > 0 {
				see = "snapshots"
			}
			lines = append(lines, w.prepare(fmt.Sprintf("%s %s on %s: %s. See isonomia %s", w.paint().yellow("Warning:"), oneLine(in.Service), oneLine(in.Node), oneLine(in.StartWarning), see)))
		}
	}
	return lines
}

// withoutAnnouncedSkips removes an instance's warnings about the skipped snapshots that the plan has already shown.
func withoutAnnouncedSkips(in api.Instance, announced []string) api.Instance {
	in.SkippedSnapshots = maps.Clone(in.SkippedSnapshots)
	for _, service := range announced {
		if warning := in.SkippedSnapshots[service]; warning != "" {
			in.StartWarning = strings.Trim(strings.Replace("; "+in.StartWarning, "; "+warning, "", 1), "; ")
			delete(in.SkippedSnapshots, service)
		}
	}
	return in
}
