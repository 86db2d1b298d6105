package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// oneOffEndShown is for how long status mentions the end of a command that nobody has watched.
const oneOffEndShown = 24 * time.Hour

// renderOneOffs returns a line for each running command of isonomia run, and for each service's last one that has ended unattended, and its last such failure.
func renderOneOffs(s api.Status, now time.Time, width int) (text string) {
	for i, o := range s.OneOffs {
		isLater := func(other api.OneOffStatus) bool { // a success hides no failure
			return other.Service == o.Service && other.Unattended && (other.Exit.Code != 0 || o.Exit.Code == 0)
		}
		line := fmt.Sprintf("A one-off command in %s on %s ", o.Service, o.Node)
		switch {
		case o.Exit == nil && o.By == "":
			line += "is running"
		case o.Exit == nil:
			line += fmt.Sprintf("is running; %s started it %s ago", o.By, ago(now, o.Since))
		case o.Exit.At.IsZero():
			line += "has no known end: " + o.Reason
		case !o.Unattended || now.Sub(o.Exit.At) > oneOffEndShown || slices.ContainsFunc(s.OneOffs[i+1:], isLater):
			continue
		case o.Reason != "":
			line += fmt.Sprintf("ended early, %s ago: %s", ago(now, o.Exit.At), o.Reason)
		default:
			line += fmt.Sprintf("exited with code %d, %s ago", o.Exit.Code, ago(now, o.Exit.At))
		}
		text += strings.Join(fold(oneLine(line+"."), width), "\n") + "\n"
	}
	if text == "" {
		return ""
	}
	return "\n" + text
}
