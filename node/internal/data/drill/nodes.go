package drill

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// packageCopies is how often a drill has a package: in its store, and unpacked.
const packageCopies = 2

// surveyTimeout bounds the wait for a node that is half dead.
const surveyTimeout = 30 * time.Second

// trial is what one node is to drill.
type trial struct {
	node     string // id
	scope    plan.DrillScope
	asStream bool
}

func hasOnlyOwn(scope plan.DrillScope) bool { return len(scope.Members()) == len(scope.Own()) }

// candidates returns the nodes to try, in order.
func (a *attempt) candidates() ([]string, error) {
	s := a.cfg.Replica.State()
	if nodes := plan.DrillNodes(s, a.then, a.scope.Own(), a.subject.Node); a.node == "" && len(nodes) > 0 {
		return nodes, nil
	}
	n := s.Nodes.At(cmp.Or(a.node, a.subject.Node))
	if why := plan.WhyNoDrill(s, a.then, a.scope.Own(), n); why != "" {
		return nil, fmt.Errorf("on %s: %s", n.Name, why)
	}
	return []string{n.ID}, nil
}

// fit asks a node how much of the application it can take.
func (a *attempt) fit(ctx context.Context, node string) trial {
	s := a.cfg.Replica.State()
	name := s.NodeName(node)
	scope := a.scope.AllowedOn(s, s.Nodes.At(node))
	if hasOnlyOwn(scope) {
		return trial{node: node, scope: scope}
	}
	order := a.orderFor(scope)
	order.Survey = true
	order.Timeout = surveyTimeout
	report, err := a.runOn(ctx, node, order, func(Message) {})
	if err != nil || report.Verdict != state.DrillPassed {
		return trial{node: node, scope: scope.OnlyOwn(state.BriefReason("on " + name + ": " + report.Reason))}
	}
	for service, why := range report.Refused {
		report.Refused[service] = state.BriefReason("on " + name + ": " + why)
	}
	room := report.Room
	room.Node = name
	room.Used = a.memory
	room.Packages = a.roomForPackages(order)
	return trial{node: node, scope: scope.Without(report.Refused).Within(room)}
}

// roomForPackages knows those that the cluster still has.
func (a *attempt) roomForPackages(o Order) map[string]int64 {
	room := map[string]int64{}
	for _, tree := range o.Packages() {
		root, _ := snapshotstore.ParseID(tree) // the fetch reports a bad one
		if info, err := a.cfg.Store.Info(root); err == nil {
			room[tree] = packageCopies * int64(info.Bytes)
		}
	}
	return room
}

// tryNodes drills until there is a verdict: as much as any node can take, else the subject's own part, else only its files.
// The error is one of the remote.
func (a *attempt) tryNodes(ctx context.Context) error {
	nodes, err := a.candidates()
	if err != nil {
		return err
	}
	a.opening = time.Since(a.began)
	if !hasOnlyOwn(a.scope) {
		a.memory = a.cfg.MemoryUse(ctx, a.subject.System)
	}
	var queue []trial
	for _, node := range nodes {
		queue = append(queue, a.fit(ctx, node))
	}
	slices.SortStableFunc(queue, func(x, y trial) int { return len(y.scope.Members()) - len(x.scope.Members()) })
	var streams []trial
	for ; len(queue) > 0 && ctx.Err() == nil; queue = queue[1:] {
		t := queue[0]
		report, err := a.try(ctx, t)
		switch {
		case err != nil || a.outcome.Verdict == state.DrillPassed:
			return err
		case a.outcome.Verdict == state.DrillFailed:
			return a.repeatAtHome(ctx, t.node)
		case !wasHindered(t, report): // it lacked a service, so fewer would not help
		case !hasOnlyOwn(t.scope):
			queue = append(queue, trial{node: t.node, scope: t.scope.OnlyOwn(state.BriefReason(a.outcome.Reason))})
		case report.NoRoom && types.HasPlainFiles(a.subject.Spec.Type):
			streams = append(streams, trial{node: t.node, scope: t.scope, asStream: true})
		}
	}
	if len(streams) > 0 {
		_, err = a.try(ctx, streams[len(streams)-1])
	}
	return err
}

func wasHindered(t trial, r Report) bool {
	return r.Verdict == state.DrillUntried || slices.ContainsFunc(r.Faults, func(f plan.DrillFault) bool {
		return f.Kind == plan.DrillHindered && t.scope.IsOwn(f.Service)
	})
}

// repeatAtHome checks a failure on the node of the service that has failed, because the other one may only lack a library.
func (a *attempt) repeatAtHome(ctx context.Context, failedOn string) error {
	s := a.cfg.Replica.State()
	home := a.subject.Node
	if culprit, known := a.members[a.outcome.Culprit]; known && !a.scope.IsOwn(a.outcome.Culprit) {
		home = culprit.Spec.Node
	}
	n, exists := s.Nodes.Get(home)
	if a.node != "" || home == failedOn || !exists || plan.WhyNoDrill(s, a.then, a.scope.Own(), n) != "" {
		return nil
	}
	_, err := a.try(ctx, a.fit(ctx, home))
	return err
}

func (a *attempt) try(ctx context.Context, t trial) (Report, error) {
	name := a.cfg.Replica.State().NodeName(t.node)
	order := a.orderFor(t.scope)
	order.AsStream = t.asStream
	report, err := a.runOn(ctx, t.node, order, func(m Message) {
		a.tell(api.DrillEvent{Step: fmt.Sprintf("%s: %s %s", name, m.Stage, m.What), Done: m.Done, Total: m.Total})
	})
	outcome := a.judge(t, report)
	if err != nil {
		a.outcome = outcome // the remote has failed all these stores
		return report, err
	}
	if outcome.Verdict == state.DrillUntried {
		outcome.Reason = "on " + name + ": " + outcome.Reason
	}
	if a.prevails(outcome) {
		a.take(outcome, report, name)
		a.onlyRead = t.asStream
	}
	return report, nil
}

func (a *attempt) judge(t trial, r Report) plan.DrillOutcome {
	if !a.whole && r.Verdict == state.DrillFailed && r.Stage != Restoring { // such a node tells only its first fault
		r.Faults = []plan.DrillFault{{Service: a.subject.Service, Kind: plan.DrillNotStarted, Reason: r.Reason, Program: true}}
		r.Verdict = state.DrillPassed
	}
	if t.asStream {
		t.scope.LeftOut = maps.Clone(t.scope.LeftOut)
		for _, m := range t.scope.Own() {
			t.scope.LeftOut[m.Service] = "no node has enough free resources"
		}
		delete(t.scope.LeftOut, a.subject.Service)
	}
	outcome := plan.JudgeDrill(a.cfg.Replica.State(), t.scope, r.DrillFindings)
	if r.Verdict != state.DrillPassed || t.asStream {
		outcome.Verdict = r.Verdict
		outcome.Reason = r.Reason
	}
	return outcome
}

// prevails reports whether an outcome says more than the one before, and notes the other.
func (a *attempt) prevails(next plan.DrillOutcome) bool {
	switch was := a.outcome; {
	case was.Verdict == state.DrillUntried:
		a.notef("could not try %s", was.Reason)
	case was.Verdict != state.DrillFailed || next.Verdict == state.DrillFailed:
	case next.Verdict == state.DrillUntried:
		a.notef("could not try %s", next.Reason)
		return false
	case next.LeftOut[was.Culprit] != "":
		return false
	default:
		a.notef("the drill failed on %s, so a new machine needs more than the backup: %s", a.ranOn, was.Reason)
	}
	return true
}

func (a *attempt) take(outcome plan.DrillOutcome, r Report, node string) {
	a.outcome = outcome
	a.report = r
	a.ranOn = node
	if outcome.Verdict == state.DrillPassed && len(r.Omitted) > 0 {
		a.notef("the restore left out %s", state.BriefReason(strings.Join(r.Omitted, ", ")))
	}
	if outcome.Verdict == state.DrillPassed && r.Unread != "" {
		a.notef("%s", state.BriefReason(r.Unread))
	}
}
