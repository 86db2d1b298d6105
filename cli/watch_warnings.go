package cli

import "github.com/isonomia-mesh/isonomia/node/api"

// showStartWarnings tells of new versions that have settled although they answered with errors.
func (w *watcher) showStartWarnings(s api.Status) {
	told := map[string]bool{}
	for _, in := range s.Instances {
		if in.StartWarning != "" && !in.Obsolete && !told[in.Service] {
			told[in.Service] = true
			w.sayf("%s %s on %s: %s. See isonomia logs %[2]s", w.paint().yellow("Warning:"), oneLine(in.Service), oneLine(in.Node), oneLine(in.StartWarning))
		}
	}
}
