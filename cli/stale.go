package cli

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// warnIfStale warns that the command's answer may be out of date, if it came from a node without a leader. It uses stderr, even with --json.
func (c *console) warnIfStale() {
	if asOf, stale := c.isAnswerStale(); stale {
		fmt.Fprintf(c.err, "%s no leader answers; this is %s\n", painter{c.colorErr}.yellow("warning:"), describeStaleness(asOf, c.now()))
	}
}

func (c *console) isAnswerStale() (asOf time.Time, stale bool) {
	if len(c.clients) == 0 {
		return time.Time{}, false
	}
	return c.clients[len(c.clients)-1].Stale()
}

// emptyListMessage returns sentence, or a caveat instead if the answering node has no leader and so may be missing entries.
func (c *console) emptyListMessage(sentence string) string {
	if _, stale := c.isAnswerStale(); stale {
		return "This node has nothing to list, but it cannot be sure that its information is current while the cluster has no leader.\n"
	}
	return sentence
}

// describeStaleness returns a phrase that says how old a node's copy of the cluster state is.
func describeStaleness(asOf, now time.Time) string {
	if asOf.IsZero() || now.Sub(asOf) < time.Second {
		return "as this node knows it"
	}
	return "as this node knew it " + ago(now, asOf) + " ago"
}

// otherManagersLine returns a further line of a heading, which says where else to ask while there is no leader. Otherwise it returns "".
func otherManagersLine(leader string, managers []api.Manager) string {
	if leader != "" || len(managers) == 0 {
		return ""
	}
	var names []string
	for _, m := range managers {
		names = append(names, oneLine(m.Node+" ("+cmp.Or(m.Dashboard, m.Host)+")"))
	}
	return "\nAnother manager may know more: " + strings.Join(names, ", ") + "."
}
