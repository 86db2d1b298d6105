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

// entry is an alert at its place in a message.
type entry struct {
	api.Alert        // without an ID if it is a cause that the message only mentions
	heading   string // a cause has that of its most urgent consequence
}

// entries returns the alerts of a message, each cause before its consequences.
func entries(n api.Notification) (all []entry) {
	var problems []api.Problem
	var firing []api.Alert
	var resolved []entry
	for _, a := range n.Alerts {
		if a.Status == api.AlertResolved {
			resolved = append(resolved, entry{a, "RESOLVED"})
		} else {
			firing, problems = append(firing, a), append(problems, a.Problem)
		}
	}
	for _, g := range api.GroupByCause(problems) {
		if firing[g.Members[0]].Cause != nil {
			all = append(all, entry{api.Alert{Problem: g.Cause}, strings.ToUpper(g.Severity)})
		}
		for _, i := range g.Members {
			if a := firing[i]; a.Cause == nil {
				all = append(all, entry{a, strings.ToUpper(g.Severity)})
			} else {
				all = append(all, entry{a, "causes " + strings.ToUpper(a.Severity)})
			}
		}
	}
	return append(all, resolved...)
}

// title goes into headers, so it has names and codes, and nothing that a service wrote.
func title(label string, n api.Notification) string {
	all := entries(n)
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
	return health.PlainText(text, maxTitle)
}

// paragraph describes an alert for people.
func paragraph(a entry) string {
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

// body lists as many alerts as fit into limit bytes after escaping, and counts the rest.
func body(n api.Notification, limit int, escape func(string) string) string {
	const (
		rest     = "\nand %d more: isonomia alerts\n"
		digits   = 4
		shortest = 20 // bytes of a message
	)
	limit -= len(rest) + digits
	var b strings.Builder
	all := entries(n)
	for i, a := range all {
		text := escape(paragraph(a))
		for len(text) > limit/2 && len(a.Message) > shortest {
			a.Message = health.PlainText(a.Message, len(a.Message)/2)
			text = escape(paragraph(a))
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

func verbatim(text string) string { return text }
