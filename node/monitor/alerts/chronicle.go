package alerts

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// This file emits an event when a problem begins or ends. health.OpenProblems determines which problems have begun or ended.

func (a *Alerter) loadOpenProblems() {
	a.openUpdatedAt = time.Now()
	a.open = health.OpenProblems{}
	for _, e := range a.cfg.Emitted() {
		switch e.Kind {
		case api.EventProblem:
			message := strings.TrimPrefix(e.Message, e.Code+": ")
			a.open[e.Alert] = state.Alert{ID: e.Alert, Code: e.Code, System: e.System, Service: e.Service, Message: message, Came: e.At}
		case api.EventResolved:
			delete(a.open, e.Alert)
		}
	}
}

// emitProblemEventsIfDue checks for problems that have begun or ended, unless an alert check has just done so. It returns when it is next due.
func (a *Alerter) emitProblemEventsIfDue(ctx context.Context, s *state.State) time.Time {
	if due := a.openUpdatedAt.Add(alertCheckInterval(s)); time.Now().Before(due) {
		return due
	}
	a.openUpdatedAt = time.Now()
	leader := a.cfg.Replica.Leader()
	isNoElection := a.leaderless
	a.leaderless = leader == ""
	var seen health.Observations
	switch {
	case leader == "" && isNoElection && a.HasKeys(s):
		seen = a.cfg.ObserveCluster(s)
	case leader == a.cfg.Node, leader != "" && len(a.open) > 0:
		seen = a.cfg.Observe(ctx, s, healthObservationTimeout(s))
	}
	if hasLooked := seen.Self != ""; hasLooked && seen.Leader == leader && ctx.Err() == nil {
		a.emitProblemEvents(s, seen, newProblemCheckResult(s, health.Problems(s, seen)))
	}
	return a.openUpdatedAt.Add(alertCheckInterval(s))
}

func (a *Alerter) emitProblemEvents(s *state.State, seen health.Observations, present problemCheckResult) {
	emit := func(kind string, p state.Alert, message string) {
		a.cfg.Emit(api.Event{Kind: kind, Code: p.Code, Alert: p.ID, System: p.System, Service: p.Service, Message: message})
	}
	open, begun, ended := a.open.After(s, seen, present.alerts)
	for _, p := range ended {
		what, _, _ := strings.Cut(p.Message, ": ")
		emit(api.EventResolved, p, fmt.Sprintf("%s is over after %v (%s)", p.Code, max(0, seen.Now.Sub(p.Came)).Round(time.Second), what))
	}
	for _, p := range begun {
		emit(api.EventProblem, p, p.Code+": "+p.Message)
	}
	a.open = open
	a.openUpdatedAt = time.Now()
	a.leaderless = seen.Leader == ""
}
