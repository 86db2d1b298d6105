//go:build linux

package testcluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// story tells a journal in the order of time. Of visits and looks it has only the changes.
func (j outsideJournal) story() string {
	type line struct {
		at   time.Duration
		text string
	}
	var lines []line
	tell := func(at time.Duration, format string, args ...any) {
		lines = append(lines, line{at, fmt.Sprintf(format, args...)})
	}
	for _, f := range j.faults {
		tell(f.from, "FAULT %s: %s (%v)", f.name, f.cause, f.period)
	}
	for _, c := range j.commands {
		tell(c.from, "$ %s: exit code %d (%v)", c.line, c.code, c.period)
		if c.code != c.want && c.code != ExitDone {
			tell(c.from, "  %s", tail([]byte(c.output), 3))
		}
	}
	for _, a := range j.pages {
		tell(a.from, "PAGE %s: %s (%v)", a.Code, a.Message, a.period)
	}
	shown := ""
	for _, l := range j.looks {
		says := []string{fmt.Sprintf("%.100s", l.failure)}
		for _, p := range l.problems {
			says = append(says, fmt.Sprintf("%s(%s)", p.Code, cmp.Or(p.Service, p.Node, p.System)))
		}
		if now := strings.TrimSpace(strings.Join(says, " ")); now != shown {
			shown = now
			tell(l.to, "status: %s", cmp.Or(now, "no problem"))
		}
	}
	for _, run := range j.failureRuns() {
		first, last := run[0], run[len(run)-1]
		tell(first.to, "%d visitors of %s failed (%v), the first with %s", len(run), first.app, period{first.from, last.to}, first.failure)
	}
	slices.SortStableFunc(lines, func(a, b line) int { return cmp.Compare(a.at, b.at) })
	text := fmt.Sprintf("%d visits, %d looks at the status, %d audits:", len(j.visits), len(j.looks), len(j.audits))
	for _, l := range lines {
		text += fmt.Sprintf("\n%6.1f %s", l.at.Seconds(), strings.TrimRight(l.text, "\n"))
	}
	return text
}

// failureRuns groups the failed visits of an application that follow each other closely.
func (j outsideJournal) failureRuns() (runs [][]pageVisit) {
	for _, app := range webApps {
		last := -calmTime
		for _, v := range j.visits {
			if v.app != app || v.failure == "" {
				continue
			}
			if v.to-last >= calmTime {
				runs = append(runs, nil)
			}
			runs[len(runs)-1], last = append(runs[len(runs)-1], v), v.to
		}
	}
	return runs
}
