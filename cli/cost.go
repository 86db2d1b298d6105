package cli

import (
	"strings"
	"unicode/utf8"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// renderNodeFailureImpact describes what the failure of a node would cost, or returns "" if that is unknown. It never wraps text meant for pasting.
func renderNodeFailureImpact(cost *api.FailureCost, p painter, width int) string {
	if cost == nil {
		return ""
	}
	var remedy api.Remedy
	if cost.Remedy != nil {
		remedy = *cost.Remedy
	}
	lines := fold(strings.TrimSpace(oneLine(cost.Message+" "+remedy.Message)), width)
	text := strings.Join(lines, "\n")
	paste := strings.TrimSpace(cleanText(remedy.Paste))
	overflows := width > 0 && utf8.RuneCountInString(lines[len(lines)-1]+" "+paste) > width
	switch {
	case paste == "":
	case overflows || strings.Contains(paste, "\n"):
		text += "\n" + p.bold(paste)
	default:
		text += " " + p.bold(paste)
	}
	return text + "\n"
}
