//go:build linux

package testcluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func spanning(from, to float64) period {
	return period{time.Duration(from * float64(time.Second)), time.Duration(to * float64(time.Second))}
}

// soundJournal has ten minutes that break no rule: a deploy, a bad one, a restore, and a dead node whose uploads go on from a copy.
func soundJournal() outsideJournal {
	j := outsideJournal{now: 10 * time.Minute,
		commands: []ownerCommand{
			{period: spanning(10, 20), line: "deploy", app: notesApp, version: "2"},
			{period: spanning(30, 40), line: "deploy bad", app: notesApp, version: "2", want: ExitRolledBack, code: ExitRolledBack},
			{period: spanning(110, 120), line: "snapshot", code: ExitNoQuorum},
		},
		faults:  []struckFault{{period: spanning(100, 200), name: "power-off", cause: "n1"}},
		pages:   []pagerAlert{{spanning(120, 205), api.Alert{Code: "node_down", Node: "n1"}}},
		demands: []healDemand{{at: 120 * time.Second, despite: true}, {at: 200 * time.Second}},
		rewinds: []dataRewind{
			{app: notesApp, saved: spanning(50, 52), loads: spanning(60, 62), exact: true},
			{app: albumApp, saved: spanning(90, 92), loads: spanning(100, 200), node: "n1"},
		},
	}
	has := map[webApp]map[string]bool{notesApp: {}, albumApp: {}}
	for second := range 600 {
		at := float64(second)
		look := statusLook{period: spanning(at, at+0.1)}
		if second > 103 && second < 203 {
			look.problems = []api.Problem{j.pages[0].Problem}
		}
		j.looks = append(j.looks, look)
		for _, app := range webApps {
			v := pageVisit{period: spanning(at+0.2, at+0.3), app: app, wrote: fmt.Sprint(second), version: "2", node: "n2"}
			if second < 100 {
				v.node = "n1"
			}
			if second >= 100 && second < 170 || app == notesApp && second == 35 {
				v.failure = "status 503"
			}
			has[app][v.wrote] = v.failure == "" && (app != notesApp || second < 52 || second >= 60) && (app != albumApp || second < 92 || second >= 100)
			j.visits = append(j.visits, v)
		}
	}
	for _, app := range webApps {
		j.audits = append(j.audits, dataAudit{spanning(599.5, 600), app, has[app]})
	}
	return j
}

func (j outsideJournal) failVisits(p period) {
	for i, v := range j.visits {
		if p.contains(v.from) {
			j.visits[i].failure = "status 502"
		}
	}
}

func (j outsideJournal) changeLooks(p period, to statusLook) {
	for i, l := range j.looks {
		if p.contains(l.from) {
			to.period = l.period
			j.looks[i] = to
		}
	}
}

var slowSitePage = pagerAlert{spanning(300, 310), api.Alert{Code: "site_slow", System: string(albumApp)}}

func TestOutsideRulesLetASlowSitePage(t *testing.T) {
	j := soundJournal()
	j.pages = append(j.pages, slowSitePage)
	for i, v := range j.visits {
		if spanning(260, 300).contains(v.from) {
			j.visits[i].to += 3 * time.Second
		}
	}
	if found := j.needlessPages(); len(found) > 0 {
		t.Error(found)
	}
}

func TestOutsideRulesFindWhatIsPlanted(t *testing.T) {
	if found := soundJournal().violations(); len(found) > 0 {
		t.Fatalf("a sound journal has %v", found)
	}
	for name, planted := range map[string]struct {
		rule, says string
		plant      func(*outsideJournal)
	}{
		"a lost commit":                   {ruleKept, "acknowledged 95", func(j *outsideJournal) { delete(j.audits[0].has, "95") }},
		"an upload older than the copy":   {ruleKept, "acknowledged 89", func(j *outsideJournal) { delete(j.audits[1].has, "89") }},
		"an upload to the heir":           {ruleKept, "acknowledged 180", func(j *outsideJournal) { delete(j.audits[1].has, "180") }},
		"a restore that does nothing":     {ruleKept, "restored to before 55", func(j *outsideJournal) { j.audits[0].has["55"] = true }},
		"an error without a fault":        {ruleServed, "without a fault", func(j *outsideJournal) { j.failVisits(spanning(300, 301)) }},
		"an error after a rollback":       {ruleServed, "after `deploy bad`", func(j *outsideJournal) { j.failVisits(spanning(41, 42)) }},
		"an error from a harmless fault":  {ruleServed, "without a fault", func(j *outsideJournal) { j.faults[0].harmless = true }},
		"an error after a recovery":       {ruleServed, "without a fault", func(j *outsideJournal) { j.commands[2].recovers, j.commands[2].code = true, ExitDone }},
		"an outage while all is well":     {ruleServed, "no problem", func(j *outsideJournal) { j.changeLooks(spanning(150, 152), statusLook{}) }},
		"a deploy that changes nothing":   {ruleServed, "version 2, not 3", func(j *outsideJournal) { j.commands[0].version = "3" }},
		"an alert that names another":     {rulePaged, "no alert names n1", func(j *outsideJournal) { j.pages[0].Node = "n2" }},
		"a pressure without its culprit":  {rulePaged, "have suffered", func(j *outsideJournal) { j.faults[0].culprit = "mail/worker" }},
		"an alert that comes late":        {rulePaged, "no alert names n1", func(j *outsideJournal) { j.pages[0].from = 170 * time.Second }},
		"an outage that outlasts a fault": {rulePaged, "no alert says why", func(j *outsideJournal) { j.faults[0].to, j.pages = 105*time.Second, nil }},
		"an alert of a healthy site":      {rulePaged, "without a fault", func(j *outsideJournal) { j.pages = append(j.pages, pagerAlert{period: spanning(300, 310)}) }},
		"a prompt site is called slow":    {rulePaged, "got site_slow", func(j *outsideJournal) { j.pages = append(j.pages, slowSitePage) }},
		"an alert that stays":             {ruleHeals, "the pager still has", func(j *outsideJournal) { j.pages[0].to = notYet }},
		"a problem that stays":            {ruleHeals, "node_down", func(j *outsideJournal) { j.changeLooks(spanning(200, 600), j.looks[150]) }},
		"no failover":                     {ruleHeals, "acknowledged no write", func(j *outsideJournal) { j.failVisits(spanning(100, 400)) }},
		"a laptop that is cut off":        {ruleHeals, "the laptop", func(j *outsideJournal) { j.changeLooks(spanning(100, 400), statusLook{failure: "no answer"}) }},
		"a bad release that settles":      {ruleObeyed, "ended with 0, not 4", func(j *outsideJournal) { j.commands[1].code = ExitDone }},
	} {
		j := soundJournal()
		planted.plant(&j)
		if found := j.violations(); !slices.ContainsFunc(found, func(v Violation) bool { return v.Rule == planted.rule && strings.Contains(v.String(), planted.says) }) {
			t.Errorf("%s: want %q of rule %q, got %v", name, planted.says, planted.rule, found)
		}
	}
}
