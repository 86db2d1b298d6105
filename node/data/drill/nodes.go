package drill

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// packageCopiesOnDisk is the number of copies of each package that a restore drill keeps on disk: one deduplicated, and one unpacked.
const packageCopiesOnDisk = 2

// freeResourcesQueryTimeout limits the wait for an unresponsive node to report its free resources.
const freeResourcesQueryTimeout = 30 * time.Second

type nodeDrillPlan struct {
	node     string // node id
	scope    drills.DrillScope
	asStream bool
}

func hasNoExtraServices(scope drills.DrillScope) bool {
	return len(scope.Members()) == len(scope.Own())
}

func (a *drillRun) candidateNodes() ([]string, error) {
	s := a.cfg.Replica.State()
	if nodes := plan.DrillNodes(s, a.backupState, a.scope.Own(), a.subject.Node); a.node == "" && len(nodes) > 0 {
		return nodes, nil
	}
	n := s.Nodes.At(cmp.Or(a.node, a.subject.Node))
	if why := plan.WhyNoDrill(s, a.backupState, a.scope.Own(), n); why != "" {
		return nil, fmt.Errorf("on %s: %s", n.Name, why)
	}
	return []string{n.ID}, nil
}

// planForNode asks a node for its free resources, and selects the services of the application that fit there.
func (a *drillRun) planForNode(ctx context.Context, node string) nodeDrillPlan {
	s := a.cfg.Replica.State()
	name := s.NodeName(node)
	scope := plan.DrillAllowedOn(a.scope, s, s.Nodes.At(node))
	if hasNoExtraServices(scope) {
		return nodeDrillPlan{node: node, scope: scope}
	}
	order := a.buildDrillOrder(scope)
	order.Survey = true
	order.Timeout = freeResourcesQueryTimeout
	report, err := a.runOrderOnNode(ctx, node, order, func(Message) {})
	if err != nil || report.Verdict != state.DrillPassed {
		return nodeDrillPlan{node: node, scope: scope.OnlyOwn(state.BriefReason("on " + name + ": " + report.Reason))}
	}
	for service, why := range report.Refused {
		report.Refused[service] = state.BriefReason("on " + name + ": " + why)
	}
	room := report.Room
	room.Node = name
	room.Used = a.memory
	room.Packages = a.packageDiskSpace(order)
	return nodeDrillPlan{node: node, scope: scope.Without(report.Refused).Within(room)}
}

// packageDiskSpace returns the disk space that each of the order's packages needs. It omits packages that the cluster no longer has.
func (a *drillRun) packageDiskSpace(o Order) map[string]int64 {
	room := map[string]int64{}
	for _, tree := range o.Packages() {
		root, _ := snapshotstore.ParseID(tree) // an invalid id is reported when the package is fetched
		if info, err := a.cfg.Store.Info(root); err == nil {
			room[tree] = packageCopiesOnDisk * int64(info.Bytes)
		}
	}
	return room
}

// tryDrillOnNodes runs the drill until it passes or fails. It first tries as much of the application as a node can run, then only the tested service's own
// part, and finally only reads that service's files. It returns an error only if reading the backup remote fails.
func (a *drillRun) tryDrillOnNodes(ctx context.Context) error {
	nodes, err := a.candidateNodes()
	if err != nil {
		return err
	}
	a.openDuration = time.Since(a.began)
	if !hasNoExtraServices(a.scope) {
		a.memory = a.cfg.MemoryUse(ctx, a.subject.System)
	}
	var queue []nodeDrillPlan
	for _, node := range nodes {
		queue = append(queue, a.planForNode(ctx, node))
	}
	slices.SortStableFunc(queue, func(x, y nodeDrillPlan) int { return len(y.scope.Members()) - len(x.scope.Members()) })
	var streams []nodeDrillPlan
	for ; len(queue) > 0 && ctx.Err() == nil; queue = queue[1:] {
		t := queue[0]
		report, err := a.tryOnNode(ctx, t)
		switch {
		case err != nil || a.outcome.Verdict == state.DrillPassed:
			return err
		case a.outcome.Verdict == state.DrillFailed:
			return a.retryOnProductionNode(ctx, t.node)
		case !wasUnableToRun(t, report): // the drill lacked a service that it needs, so running fewer services would not help
		case !hasNoExtraServices(t.scope):
			queue = append(queue, nodeDrillPlan{node: t.node, scope: t.scope.OnlyOwn(state.BriefReason(a.outcome.Reason))})
		case report.NoRoom && types.HasPlainFiles(a.subject.Spec.Type):
			streams = append(streams, nodeDrillPlan{node: t.node, scope: t.scope, asStream: true})
		}
	}
	if len(streams) > 0 {
		_, err = a.tryOnNode(ctx, streams[len(streams)-1])
	}
	return err
}

func wasUnableToRun(t nodeDrillPlan, r Report) bool {
	return r.Verdict == state.DrillUntried || slices.ContainsFunc(r.Faults, func(f drills.DrillFault) bool {
		return f.Kind == drills.DrillHindered && t.scope.IsOwn(f.Service)
	})
}

// retryOnProductionNode repeats a failed drill on the node where the failed service normally runs, because the first node may only lack a library.
func (a *drillRun) retryOnProductionNode(ctx context.Context, failedOn string) error {
	s := a.cfg.Replica.State()
	home := a.subject.Node
	if culprit, known := a.members[a.outcome.Culprit]; known && !a.scope.IsOwn(a.outcome.Culprit) {
		home = culprit.Spec.Node
	}
	n, exists := s.Nodes.Get(home)
	if a.node != "" || home == failedOn || !exists || plan.WhyNoDrill(s, a.backupState, a.scope.Own(), n) != "" {
		return nil
	}
	_, err := a.tryOnNode(ctx, a.planForNode(ctx, home))
	return err
}

func (a *drillRun) tryOnNode(ctx context.Context, t nodeDrillPlan) (Report, error) {
	name := a.cfg.Replica.State().NodeName(t.node)
	order := a.buildDrillOrder(t.scope)
	order.AsStream = t.asStream
	report, err := a.runOrderOnNode(ctx, t.node, order, func(m Message) {
		a.sendProgress(api.DrillEvent{Step: fmt.Sprintf("%s: %s %s", name, m.Stage, m.What), Done: m.Done, Total: m.Total})
	})
	outcome := a.evaluateReport(t, report)
	if err != nil {
		a.outcome = outcome // an error from the backup remote counts as a failure for all data in the drill
		return report, err
	}
	if outcome.Verdict == state.DrillUntried {
		outcome.Reason = "on " + name + ": " + outcome.Reason
	}
	if a.shouldReplaceOutcome(outcome) {
		a.setOutcome(outcome, report, name)
		a.onlyRead = t.asStream
	}
	return report, nil
}

func (a *drillRun) evaluateReport(t nodeDrillPlan, r Report) drills.DrillOutcome {
	if t.asStream {
		t.scope.LeftOut = maps.Clone(t.scope.LeftOut)
		for _, m := range t.scope.Own() {
			t.scope.LeftOut[m.Service] = "no node has enough free resources"
		}
		delete(t.scope.LeftOut, a.subject.Service)
	}
	outcome := drills.JudgeDrill(a.cfg.Replica.State(), t.scope, r.DrillFindings)
	if r.Verdict != state.DrillPassed || t.asStream {
		outcome.Verdict = r.Verdict
		outcome.Reason = r.Reason
	}
	return outcome
}

// shouldReplaceOutcome reports whether a new outcome is more informative than the previous one. It adds a note about the discarded outcome.
func (a *drillRun) shouldReplaceOutcome(next drills.DrillOutcome) bool {
	switch was := a.outcome; {
	case was.Verdict == state.DrillUntried:
		a.addNote("could not try %s", was.Reason)
	case was.Verdict != state.DrillFailed || next.Verdict == state.DrillFailed:
	case next.Verdict == state.DrillUntried:
		a.addNote("could not try %s", next.Reason)
		return false
	case next.LeftOut[was.Culprit] != "":
		return false
	default:
		a.addNote("the drill failed on %s, so a new machine needs more than the backup: %s", a.ranOn, was.Reason)
	}
	return true
}

func (a *drillRun) setOutcome(outcome drills.DrillOutcome, r Report, node string) {
	a.outcome = outcome
	a.report = r
	a.ranOn = node
	if outcome.Verdict == state.DrillPassed && len(r.Omitted) > 0 {
		a.addNote("the restore left out %s", state.BriefReason(strings.Join(r.Omitted, ", ")))
	}
	if outcome.Verdict == state.DrillPassed && r.Unread != "" {
		a.addNote("%s", state.BriefReason(r.Unread))
	}
}
