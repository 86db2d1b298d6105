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
			name := fmt.Sprintf("%s(%s)", p.Code, cmp.Or(p.Service, p.Node, p.System))
			if says = append(says, name); !strings.Contains(shown, name) {
				tell(l.to, "%s %s: %s", p.Severity, p.Code, p.Message)
			}
		}
		if now := strings.TrimSpace(strings.Join(says, " ")); now != shown {
			shown = now
			tell(l.to, "status: %s", cmp.Or(now, "no problem"))
		}
	}
	for _, run := range j.failureRuns() {
		first, last := run[0], run[len(run)-1]
		tell(first.to, "%d visitors of %s (%v) got %s", len(run), first.app, period{first.from, last.to}, first.failure)
	}
	slices.SortStableFunc(lines, func(a, b line) int { return cmp.Compare(a.at, b.at) })
	text := fmt.Sprintf("%d visits, %d looks at the status, %d audits:", len(j.visits), len(j.looks), len(j.audits))
	for _, l := range lines {
		text += fmt.Sprintf("\n%6.1f %s", l.at.Seconds(), strings.TrimRight(l.text, "\n"))
	}
	return text
}

// failureRuns groups the visits of an application that failed in the same way, closely after each other.
func (j outsideJournal) failureRuns() (runs [][]pageVisit) {
	for _, v := range j.visits {
		if v.failure == "" {
			continue
		}
		i := slices.IndexFunc(runs, func(run []pageVisit) bool {
			last := run[len(run)-1]
			return last.app == v.app && last.failure == v.failure && v.to-last.to < noticeLimit
		})
		if i < 0 {
			i, runs = len(runs), append(runs, nil)
		}
		runs[i] = append(runs[i], v)
	}
	return runs
}
