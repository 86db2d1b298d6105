//go:build linux

package testcluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// commitAttempt is a report of pgwriter. It was acknowledged if it names a Server.
type commitAttempt struct {
	Node, Boot, Kind string
	Number           int
	Server, Failure  string
	At               time.Time // of its arrival; no rule uses it
}

var sessionKinds = []string{"kept", "new"}

func (a commitAttempt) session() string { return a.Node + "/" + a.Boot + "/" + a.Kind }

func (a commitAttempt) row() string { return fmt.Sprint(a.session(), " ", a.Number) }

// commitHistory is in the order of arrival. An attempt began after the previous report of its session, and ended before its own.
type commitHistory []commitAttempt

// commitRows is a set of commitAttempt.row.
type commitRows map[string]bool

func (h commitHistory) acknowledged() commitHistory {
	return slices.DeleteFunc(slices.Clone(h), func(a commitAttempt) bool { return a.Server == "" })
}

// lost returns the acknowledged commits that are not among the rows.
func (h commitHistory) lost(rows commitRows) (bad []string) {
	for _, a := range h.acknowledged() {
		if !rows[a.row()] {
			say(&bad, "%s is lost, which %s acknowledged at %s", a.row(), a.Server, a.At.Format(time.StampMilli))
		}
	}
	return bad
}

// twoPrimaries returns the servers that acknowledged a commit which began after a successor had acknowledged one. A successor has a
// later timeline, or the same one and a later start: its name sorts later.
func (h commitHistory) twoPrimaries() (bad []string) {
	newest, atBegin := "", map[string]string{}
	for _, a := range h {
		if known := atBegin[a.session()]; a.Server != "" && a.Server < known {
			say(&bad, "%s acknowledged %s at %s, after %s had taken its place", a.Server, a.row(), a.At.Format(time.StampMilli), known)
		}
		newest = max(newest, a.Server)
		atBegin[a.session()] = newest
	}
	return bad
}

// restarted returns the nodes whose writer started more often than their machine.
func (h commitHistory) restarted(journal []Event) (bad []string) {
	excess, seen := map[string]int{}, map[string]bool{}
	for _, a := range h {
		if !seen[a.Boot] {
			seen[a.Boot] = true
			excess[a.Node]++
		}
	}
	for _, e := range journal {
		if e.Kind == EventFault && e.Detail == faultPowerOff {
			excess[e.Node]--
		}
	}
	for _, node := range sorted(excess) {
		if excess[node] > 1 {
			say(&bad, "the writer on %s was restarted", node)
		}
	}
	return bad
}

// stalled returns the sessions of a node that have no acknowledged commit which began within h.
func (h commitHistory) stalled(node string) (bad []string) {
	for _, kind := range sessionKinds {
		own := slices.DeleteFunc(slices.Clone(h), func(a commitAttempt) bool { return a.Node != node || a.Kind != kind })
		if len(own) < 2 {
			say(&bad, "%s/%s hangs", node, kind)
		} else if len(own[1:].acknowledged()) == 0 {
			say(&bad, "%s/%s fails: %s", node, kind, own[len(own)-1].Failure)
		}
	}
	return bad
}

// servers returns those that acknowledged anything, the oldest first.
func (h commitHistory) servers() []string {
	all := map[string]bool{}
	for _, a := range h.acknowledged() {
		all[a.Server] = true
	}
	return slices.Sorted(maps.Keys(all))
}

// longestPause returns the longest time between two acknowledged commits of one kept session.
func (h commitHistory) longestPause() (longest time.Duration) {
	last := map[string]time.Time{}
	for _, a := range h.acknowledged() {
		if before, ok := last[a.session()]; ok && a.Kind == "kept" {
			longest = max(longest, a.At.Sub(before))
		}
		last[a.session()] = a.At
	}
	return longest
}

func TestCommitChecker(t *testing.T) {
	// Each word is an attempt: the digit of a node, the letter of a boot, k(ept) or n(ew), and the server if one acknowledged it.
	parse := func(words string) (h commitHistory) {
		for i, w := range strings.Fields(words) {
			h = append(h, commitAttempt{Node: "n" + w[:1], Boot: w[1:2], Kind: sessionKinds[strings.Index("kn", w[2:3])], Number: i, Server: w[3:]})
		}
		return h
	}
	poweredOff := []Event{{Kind: EventFault, Node: "n1", Detail: faultPowerOff}}
	for name, c := range map[string]struct {
		found []string
		want  int
	}{
		"a failed commit may exist or not":   {parse("1akA 1ak 1ak").lost(commitRows{"n1/a/kept 0": true, "n1/a/kept 1": true}), 0},
		"an acknowledged one must":           {parse("1akA 1akA").lost(commitRows{"n1/a/kept 0": true}), 1},
		"a late report of the old primary":   {parse("1akA 2bkB 1akA 1akB").twoPrimaries(), 0},
		"a new commit on the old primary":    {parse("1akA 2bkB 1ak 1akA").twoPrimaries(), 1},
		"a session returns to the old one":   {parse("1akA 1akB 1akA").twoPrimaries(), 1},
		"a restart after a power cut":        {parse("1akA 1bkA").restarted(poweredOff), 0},
		"a restart on another node":          {parse("2akA 2bkA").restarted(poweredOff), 1},
		"both sessions write":                {parse("1ak 1an 1akA 1anA").stalled("n1"), 0},
		"commits that may have begun before": {parse("1akA 1anA 1an 2bkA 2bkA").stalled("n1"), 2},
	} {
		if len(c.found) != c.want {
			t.Errorf("%s: found %q, want %d", name, c.found, c.want)
		}
	}
}
