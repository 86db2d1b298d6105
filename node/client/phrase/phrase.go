// Package phrase formats the sentences about API responses that both node/client and the command line need.
package phrase

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// NotRunning returns a line for each deployed instance that is known not to work.
func NotRunning(s api.Status, now time.Time) (lines []string) {
	for _, in := range s.Instances {
		if in.Obsolete || in.Ready || in.Condition == api.ConditionUnknown || in.StoppedBy != "" || in.LastRunFailed {
			continue
		}
		line := fmt.Sprintf("%s on %s is %s", words.OneLine(in.Service), words.OneLine(in.Node), in.ShownPhase)
		if in.Reason != "" {
			line += ": " + words.OneLine(in.Reason)
		}
		if in.NextTry != nil && in.NextTry.After(now) {
			line += ", tried again in " + in.NextTry.Sub(now).Round(time.Second).String()
		}
		lines = append(lines, line)
	}
	return lines
}
