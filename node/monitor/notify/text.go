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
	maxTitleBytes = 200
	timeLayout    = "2006-01-02 15:04 MST"
)

type messageEntry struct {
	api.Alert        // has no ID if it is a root cause that is not itself an alert of this notification
	heading   string // usually the severity; a root cause gets the severity of its most urgent consequence
}

// alertsInMessageOrder returns the alerts of a notification, each root cause before its consequences, and the resolved alerts last.
func alertsInMessageOrder(n api.Notification) (all []messageEntry) {
	var problems []api.Problem
	var firing []api.Alert
	var resolved []messageEntry
	for _, a := range n.Alerts {
		if a.Status == api.AlertResolved {
			resolved = append(resolved, messageEntry{a, "RESOLVED"})
		} else {
			firing, problems = append(firing, a), append(problems, a.Problem)
		}
	}
	for _, g := range api.GroupByCause(problems) {
		if firing[g.Members[0]].Cause != nil {
			all = append(all, messageEntry{api.Alert{Problem: g.Cause}, strings.ToUpper(g.Severity)})
		}
		for _, i := range g.Members {
			if a := firing[i]; a.Cause == nil {
				all = append(all, messageEntry{a, strings.ToUpper(g.Severity)})
			} else {
				all = append(all, messageEntry{a, "causes " + strings.ToUpper(a.Severity)})
			}
		}
	}
	return append(all, resolved...)
}

// formatTitle builds a notification's title. Titles go into headers, so it uses only names and codes, and no text that a service wrote.
func formatTitle(label string, n api.Notification) string {
	all := alertsInMessageOrder(n)
	if len(all) == 0 {
		return ""
	}
	a := all[0]
	text := fmt.Sprintf("[%s] %s: %s %s", cmp.Or(label, fmt.Sprintf("isonomia %.8s", n.Cluster)), a.heading, a.Code, path.Join(a.System, a.Service, a.Node, a.Subject))
	if more := len(all) - 1; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	if n.Reminder {
		text += " (reminder)"
	}
	return health.PlainText(text, maxTitleBytes)
}

func formatAlertEntry(a messageEntry) string {
	text := strings.TrimSpace(a.heading+" "+a.System) + ": " + a.Message + "\n"
	since := a.Since.UTC().Format(timeLayout)
	switch {
	case a.Status == api.AlertResolved:
		return text + fmt.Sprintf("  from %s to %s, id %s\n", since, a.Resolved.UTC().Format(timeLayout), a.ID)
	case a.Flapping:
		text += fmt.Sprintf("  intermittent since %s, id %s\n", since, a.ID)
	case a.ID != "":
		text += fmt.Sprintf("  since %s, id %s\n", since, a.ID)
	}
	if a.Hint != "" {
		text += "  " + a.Hint + "\n"
	}
	return text
}

// formatBody lists as many alerts as fit into limit bytes after escaping, and says how many more there are.
func formatBody(n api.Notification, limit int, escape func(string) string) string {
	const (
		rest     = "\nand %d more: isonomia alerts\n"
		digits   = 4
		shortest = 20 // minimum length in bytes to which an alert's message is shortened
	)
	limit -= len(rest) + digits
	var b strings.Builder
	all := alertsInMessageOrder(n)
	for i, a := range all {
		text := escape(formatAlertEntry(a))
		for len(text) > limit/2 && len(a.Message) > shortest {
			a.Message = health.PlainText(a.Message, len(a.Message)/2)
			text = escape(formatAlertEntry(a))
		}
		if i > 0 && a.Cause == nil {
			text = "\n" + text
		}
		if b.Len()+len(text) > limit {
			fmt.Fprintf(&b, rest, len(all)-i)
			break
		}
		b.WriteString(text)
	}
	return b.String()
}

func noEscape(text string) string { return text }
