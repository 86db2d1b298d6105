package cli

import (
	"fmt"
	"time"
)

// warnIfStale qualifies a command's answer if it came from a node without a leader. It writes to stderr, also under --json.
func (c *console) warnIfStale() {
	if asOf, stale := c.stale(); stale {
		fmt.Fprintf(c.err, "%s no leader answers; this is %s\n", painter{c.colorErr}.yellow("warning:"), asKnown(asOf, c.now()))
	}
}

func (c *console) stale() (asOf time.Time, stale bool) {
	if len(c.clients) == 0 {
		return time.Time{}, false
	}
	return c.clients[len(c.clients)-1].Stale()
}

// nothing returns the sentence for an empty list. A node without a leader cannot be sure of it.
func (c *console) nothing(sentence string) string {
	if _, stale := c.stale(); stale {
		return "This node has nothing to list, but it cannot be sure that its information is current while the cluster has no leader.\n"
	}
	return sentence
}

// asKnown says how old a node's knowledge is.
func asKnown(asOf, now time.Time) string {
	if asOf.IsZero() || now.Sub(asOf) < time.Second {
		return "as this node knows it"
	}
	return "as this node knew it " + ago(now, asOf) + " ago"
}
