package notify

import (
	"cmp"
	"fmt"
	"path"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	maxTitle   = 200 // bytes
	timeLayout = "2006-01-02 15:04 MST"
)

// title goes into headers, so it has names and codes, and nothing that a service wrote.
func title(label string, n api.Notification) string {
	if len(n.Alerts) == 0 {
		return ""
	}
	a := n.Alerts[0]
	text := fmt.Sprintf("[%s] %s: %s %s", cmp.Or(label, fmt.Sprintf("isonomia %.8s", n.Cluster)), heading(a), a.Code, path.Join(a.System, a.Service, a.Node, a.Subject))
	if more := len(n.Alerts) - 1; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	if n.Reminder {
		text += " (reminder)"
	}
	return health.PlainText(text, maxTitle)
}

func heading(a api.Alert) string {
	if a.Status == api.AlertResolved {
		return "RESOLVED"
	}
	return strings.ToUpper(a.Severity)
}

// paragraph describes an alert for people.
func paragraph(a api.Alert) string {
	text := strings.TrimSpace(heading(a)+" "+a.System) + ": " + a.Message + "\n  "
	if a.Status == api.AlertResolved {
		return text + fmt.Sprintf("from %s to %s, id %s\n", a.Since.UTC().Format(timeLayout), a.Resolved.UTC().Format(timeLayout), a.ID)
	}
	if a.Flapping {
		text += "comes and goes, "
	}
	text += fmt.Sprintf("since %s, id %s\n", a.Since.UTC().Format(timeLayout), a.ID)
	if a.Hint != "" {
		text += "  " + a.Hint + "\n"
	}
	return text
}

// body lists as many alerts as fit into limit bytes after escaping, and counts the rest.
func body(n api.Notification, limit int, escape func(string) string) string {
	const (
		rest     = "\nand %d more: isonomia alerts\n"
		digits   = 4
		shortest = 20 // bytes of a message
	)
	limit -= len(rest) + digits
	var b strings.Builder
	for i, a := range n.Alerts {
		text := escape(paragraph(a))
		for len(text) > limit/2 && len(a.Message) > shortest {
			a.Message = health.PlainText(a.Message, len(a.Message)/2)
			text = escape(paragraph(a))
		}
		if i > 0 {
			text = "\n" + text
		}
		if b.Len()+len(text) > limit {
			fmt.Fprintf(&b, rest, len(n.Alerts)-i)
			break
		}
		b.WriteString(text)
	}
	return b.String()
}

func verbatim(text string) string { return text }
