//go:build linux

package testcluster

import (
	"fmt"
	"regexp"
	"slices"
	"time"
)

// The rules of the site test. Each is a pure function of a journal, and judges only what can no longer turn out well.
const (
	ruleKept   = "acknowledged writes are kept"
	ruleServed = "visitors are served"
	rulePaged  = "outages page, and nothing else does"
	ruleHeals  = "the site heals"
	ruleObeyed = "commands work"
)

// These are limits for broken clusters, not expectations.
const (
	noticeLimit = 15 * time.Second // until status knows of a fault
	pageLimit   = time.Minute      // with shortPatience; the defaults make it minutes
	healLimit   = 3 * time.Minute
	// pressureLimit is how long a pressure may go unnamed. A shorter one is a spike, which pages nobody.
	pressureLimit = 90 * time.Second
)

// calmTime is how long a site must have been well to count as whole.
const calmTime = 3 * time.Second

func (j outsideJournal) violations() (all []Violation) {
	for _, rule := range []struct {
		name  string
		found []string
	}{
		{ruleKept, j.wrongData()},
		{ruleServed, append(j.unservedVisits(), j.wrongVersions()...)},
		{rulePaged, slices.Concat(j.unpagedFaults(), j.unpagedOutages(), j.needlessPages())},
		{ruleHeals, j.unmetDemands()},
		{ruleObeyed, j.failedCommands()},
	} {
		for _, text := range rule.found {
			all = append(all, Violation{rule.name, text})
		}
	}
	return all
}

// wholeAfter returns the first moment at which the site has been well for calmTime, all of it after from.
func (j outsideJournal) wholeAfter(from time.Duration) time.Duration {
	for _, l := range j.looks {
		if calm := (period{l.from - calmTime, l.to}); calm.from >= from && j.unwell(calm) == "" {
			return l.to
		}
	}
	return notYet
}

// unwell says what visitors, status or the pager had to complain of in a period.
func (j outsideJournal) unwell(p period) string {
	for _, l := range j.looks {
		if p.contains(l.to) && (!l.allIsWell() || l.pending != "") {
			return fmt.Sprintf("status says %s%s %+v", l.failure, l.pending, l.problems)
		}
	}
	for _, a := range j.pages {
		if a.contains(p.to) {
			return fmt.Sprintf("the pager still has %s: %s", a.Code, a.Message)
		}
	}
	for _, v := range j.visits {
		if v.failure != "" && p.contains(v.to) {
			return fmt.Sprintf("a visitor of %s got %s", v.app, v.failure)
		}
	}
	return j.withoutWrites(p)
}

func (j outsideJournal) withoutWrites(p period) string {
	for _, app := range webApps {
		if !slices.ContainsFunc(j.visits, func(v pageVisit) bool {
			return p.contains(v.from) && p.contains(v.to) && v.app == app && v.acknowledged()
		}) {
			return fmt.Sprintf("%s has acknowledged no write", app)
		}
	}
	return ""
}

func (v pageVisit) acknowledged() bool { return v.wrote != "" && v.failure == "" }

// troubles returns when visitors may suffer from a fault: until the site is whole, or a recovery says that it is.
func (j outsideJournal) troubles() (all []period) {
	for _, f := range j.faults {
		if f.harmless {
			continue
		}
		p := period{f.from, j.wholeAfter(f.to)}
		for _, c := range j.commands {
			if c.recovers && c.code == ExitDone && p.contains(c.to) {
				p.to = c.to
			}
		}
		all = append(all, p)
	}
	return all
}

func overlapsAny(p period, others []period) bool { return slices.ContainsFunc(others, p.overlaps) }

// trials returns when a bad release of an application may get requests: until its deploy gives a verdict.
func (j outsideJournal) trials(app webApp) (all []period) {
	for _, c := range j.commands {
		switch {
		case c.app != app || c.want != ExitRolledBack:
		case c.code == ExitDone || c.code == ExitRolledBack:
			all = append(all, c.period)
		default:
			all = append(all, period{c.from, j.wholeAfter(c.to)})
		}
	}
	return all
}

// wrongData compares each audit with the writes that were acknowledged before it.
func (j outsideJournal) wrongData() (found []string) {
	for _, a := range j.audits {
		for _, v := range j.visits {
			if v.app != a.app || !v.acknowledged() || v.to > a.from {
				continue
			}
			switch mayLack, mustLack := j.rewound(v, a); {
			case !a.has[v.wrote] && !mayLack:
				found = append(found, fmt.Sprintf("%s acknowledged %s on %s (%v), and lacks it (%v)", v.app, v.wrote, v.node, v.period, a.period))
			case a.has[v.wrote] && mustLack:
				found = append(found, fmt.Sprintf("%s was restored to before %s (%v), and has it (%v)", v.app, v.wrote, v.period, a.period))
			}
		}
	}
	return found
}

func (j outsideJournal) rewound(v pageVisit, a dataAudit) (mayLack, mustLack bool) {
	for _, r := range j.rewinds {
		if r.app == v.app && r.loads.from <= a.from && (r.node == "" || r.node == v.node) {
			mayLack = mayLack || v.overlaps(period{r.saved.from, r.loads.to})
			mustLack = mustLack || r.exact && r.saved.to < v.from && v.to < r.loads.from
		}
	}
	return mayLack, mustLack
}

// unservedVisits allows a failure only from a bad release on trial, or from a fault that status admits.
func (j outsideJournal) unservedVisits() (found []string) {
	troubles := j.troubles()
	for _, app := range webApps {
		trials := j.trials(app)
		for _, v := range j.visits {
			switch {
			case v.app != app || v.failure == "" || overlapsAny(v.period, trials):
			case !overlapsAny(v.period, troubles):
				found = append(found, fmt.Sprintf("without a fault, %s, a visitor of %s (%v) got %s", j.lastCommand(v.to), app, v.period, v.failure))
			case !j.justStruck(v.period) && j.saidAllIsWell(v.period):
				found = append(found, fmt.Sprintf("while status had no problem, a visitor of %s (%v) got %s", app, v.period, v.failure))
			}
		}
	}
	return found
}

func (j outsideJournal) lastCommand(before time.Duration) string {
	for _, c := range slices.Backward(j.commands) {
		if c.from <= before {
			return fmt.Sprintf("after `%s` (%v)", c.line, c.period)
		}
	}
	return "before any command"
}

func (j outsideJournal) justStruck(p period) bool {
	return slices.ContainsFunc(j.faults, func(f struckFault) bool {
		limit := noticeLimit
		if f.culprit != "" {
			limit = pressureLimit
		}
		return !f.harmless && p.overlaps(period{f.from, f.from + limit})
	})
}

// saidAllIsWell reports whether status did so before, throughout and after a period.
func (j outsideJournal) saidAllIsWell(p period) bool {
	well := false
	for _, l := range j.looks {
		if well = l.allIsWell() && (well || l.to <= p.from); l.from >= p.to {
			return well
		}
	}
	return false
}

// wrongVersions finds visitors who got another version than the last change of their application has promised.
func (j outsideJournal) wrongVersions() (found []string) {
	troubles := j.troubles()
	for i, c := range j.commands {
		if c.version == "" || c.code != c.want {
			continue
		}
		holds := period{c.to, notYet}
		if next := slices.IndexFunc(j.commands[i+1:], func(o ownerCommand) bool { return o.app == c.app }); next >= 0 {
			holds.to = j.commands[i+1+next].from
		}
		for _, v := range j.visits {
			if v.app == c.app && v.failure == "" && v.version != c.version && holds.contains(v.from) && holds.contains(v.to) && !overlapsAny(v.period, troubles) {
				found = append(found, fmt.Sprintf("after `%s` (%v), a visitor (%v) got version %s, not %s", c.line, c.period, v.period, v.version, c.version))
			}
		}
	}
	return found
}

// paged reports whether an alert that fits was firing within pageLimit of a moment.
func (j outsideJournal) paged(from time.Duration, fits func(pagerAlert) bool) bool {
	return slices.ContainsFunc(j.pages, func(a pagerAlert) bool { return a.overlaps(period{from, from + pageLimit}) && fits(a) })
}

func (f struckFault) namedBy(a pagerAlert) bool {
	if f.culprit != "" {
		return regexp.MustCompile(f.culprit).MatchString(a.Message)
	}
	return f.cause == a.Node || f.cause == a.Subject || f.cause == a.Code
}

// named reports whether an alert has named a fault while it lasted.
func (j outsideJournal) named(f struckFault) bool {
	return slices.ContainsFunc(j.pages, func(a pagerAlert) bool { return a.overlaps(f.period) && f.namedBy(a) })
}

func (j outsideJournal) failedDuring(p period) bool {
	return slices.ContainsFunc(j.visits, func(v pageVisit) bool { return v.failure != "" && p.contains(v.from) })
}

func (j outsideJournal) unpagedFaults() (found []string) {
	for _, f := range j.faults {
		if f.culprit != "" && f.to != notYet && j.failedDuring(f.period) && !j.named(f) {
			found = append(found, fmt.Sprintf("visitors have suffered from %s (%v), and no alert says %q", f.name, f.period, f.culprit))
		}
		if f.culprit == "" && min(f.to, j.now)-f.from > pageLimit && !j.paged(f.from, f.namedBy) {
			found = append(found, fmt.Sprintf("no alert names %s, the cause of %s (%v)", f.cause, f.name, f.period))
		}
	}
	return found
}

// unpagedOutages also covers an outage that has no fault, or outlasts it.
func (j outsideJournal) unpagedOutages() (found []string) {
	for _, app := range webApps {
		for _, outage := range j.outages(app) {
			if !j.paged(outage.from, func(a pagerAlert) bool {
				return a.System == string(app) || slices.ContainsFunc(j.faults, func(f struckFault) bool { return f.overlaps(outage) && f.namedBy(a) })
			}) {
				found = append(found, fmt.Sprintf("%s took no write (%v), and no alert says why", app, outage))
			}
		}
	}
	return found
}

// outages returns the gaps between acknowledged writes that are longer than pageLimit.
func (j outsideJournal) outages(app webApp) (all []period) {
	last := notYet
	reach := func(at time.Duration) {
		if at-last > pageLimit {
			all = append(all, period{last, at})
		}
		last = at
	}
	for _, v := range j.visits {
		if v.app == app && v.acknowledged() {
			reach(v.to)
		}
	}
	reach(j.now)
	return all
}

func (j outsideJournal) needlessPages() (found []string) {
	var ill []period
	for _, f := range j.faults {
		ill = append(ill, period{f.from, j.wholeAfter(f.to)})
	}
	for _, c := range j.commands {
		if c.want == ExitRolledBack {
			ill = append(ill, period{c.from, j.wholeAfter(c.to)})
		}
	}
	for _, a := range j.pages {
		if !overlapsAny(period{a.from, a.from}, ill) && !j.confirmsSlowness(a) {
			found = append(found, fmt.Sprintf("without a fault, %s, the pager got %s (%v): %s", j.lastCommand(a.from), a.Code, a.period, a.Message))
		}
	}
	return found
}

// confirmsSlowness reports whether the visitors have seen what an alert of a slow site says. A busy test machine is such a site.
func (j outsideJournal) confirmsSlowness(a pagerAlert) bool {
	const slowAfter = 2 * time.Second // as the manual has it
	var slow, prompt int
	for _, v := range j.visits {
		switch {
		case string(v.app) != a.System || !v.overlaps(period{a.from - pageLimit, a.from}):
		case v.to-v.from >= slowAfter:
			slow++
		default:
			prompt++
		}
	}
	return a.Code == "site_slow" && slow > prompt/2
}

// unmet says what a demand still lacks, or lacked when its time was up.
func (j outsideJournal) unmet(d healDemand) string {
	allowed := period{d.at, min(j.now, d.at+healLimit)}
	switch {
	case !d.despite && j.wholeAfter(d.at) <= allowed.to:
		return ""
	case !d.despite:
		return "it is not whole: " + j.unwell(period{allowed.to - calmTime, allowed.to})
	case !slices.ContainsFunc(j.looks, func(l statusLook) bool { return l.failure == "" && allowed.contains(l.from) }):
		return "the laptop gets no status"
	}
	return j.withoutWrites(allowed)
}

func (j outsideJournal) unmetDemands() (found []string) {
	for _, d := range j.demands {
		if j.now <= d.at+healLimit {
			continue
		}
		if lacks := j.unmet(d); lacks != "" {
			found = append(found, fmt.Sprintf("%v after %s (%.1f s), %s", healLimit, d.why, d.at.Seconds(), lacks))
		}
	}
	return found
}

func (j outsideJournal) failedCommands() (found []string) {
	troubles := j.troubles()
	for _, c := range j.commands {
		if c.to != notYet && c.want != anyExit && c.code != c.want && !overlapsAny(c.period, troubles) {
			found = append(found, fmt.Sprintf("`%s` (%v) ended with %d, not %d:\n%s", c.line, c.period, c.code, c.want, c.output))
		}
	}
	return found
}
