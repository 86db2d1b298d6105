package health

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// checkDataLosses reports data that was lost with a removed node, and failovers that may have dropped writes.
func (e *problemChecker) checkDataLosses(system string) {
	for component := range e.s.Custody.Refs(system + "/") {
		if e.s.IsLost(component) {
			e.addProblem(dataLostProblem(e.s, component))
		}
	}
	for _, loss := range e.s.Losses.Prefix(system + "/") {
		mayBeCalledOff := e.s.Custody.At(loss.Component).MayReturnTo(loss.Node) && loss.AwaitsCopy()
		if loss.Dismissed || loss.Clean || mayBeCalledOff {
			continue
		}
		_, service, _ := state.SplitCustodyKey(loss.Component)
		e.addProblem(Problem{Code: WritesLost, System: system, Service: service, Subject: fmt.Sprint(loss.Index), Since: loss.At, Snapshot: loss.Stray,
			Message: DescribeLoss(e.s, loss), Hint: "isonomia snapshots salvage " + service})
	}
}

// dataLostProblem describes lost data. Its hint never suggests starting empty, because users paste hints without thinking.
func dataLostProblem(s *state.State, component string) Problem {
	system, service, _ := state.SplitCustodyKey(component)
	node := s.Custody.At(component).LostWith
	list := "isonomia snapshots --copies " + service
	p := Problem{Code: DataLost, System: system, Service: service, Since: s.Removed.At(node).At, Hint: list}
	outlook := "the service waits until you restore it from a stray snapshot (one that is never used automatically) or from an import, or without data by using --empty"
	if best, _ := s.Successor(component, node); best.Unlisted {
		outlook = fmt.Sprintf("remote %s has a backup from %s", best.Remote, formatUTC(best.At))
		p.Hint = reconcile.FromBackupCommand(service, best)
	} else if best.IsStored() {
		outlook = fmt.Sprintf("snapshot %d of %s has the data as of %s", best.Snapshot.Generation, best.Snapshot.Service, formatUTC(best.At))
		p.Hint = fmt.Sprintf("isonomia restore %s@%d", best.Snapshot.Service, best.Snapshot.Generation)
	}
	if !isServicePlaced(s, system, service) {
		p.Severity = Warning
		p.Hint = list
	}
	p.Message = fmt.Sprintf("the data of %s was lost with the removed node %s: %s", service, s.NodeName(node), outlook)
	return p
}

// DescribeLoss explains which writes a service lost in a failover, and whether the old node's data has been saved.
func DescribeLoss(s *state.State, loss state.Loss) string {
	_, service, _ := state.SplitCustodyKey(loss.Component)
	node := s.NodeName(loss.Node)
	what := fmt.Sprintf("%s continued on another node without the data that %s wrote after %s", service, node, formatUTC(loss.Since))
	if loss.Base == "" && s.Mounts.Has(loss.Component) && s.Custody.At(loss.Component).Carrier == "" {
		what = fmt.Sprintf("%s continued on another node with the project's files, without the last changes on %s", service, node)
	} else if loss.Base == "" {
		what = fmt.Sprintf("%s continued from a replica that may be missing %ss made on %s", service, diff.WriteNoun(loss.Component), node)
	}
	switch {
	case loss.Stray != 0:
		return fmt.Sprintf("%s: the old node's data is saved as snapshot %d", what, loss.Stray)
	case loss.Gone:
		return what + ": the old node's data no longer exists"
	case s.Nodes.At(loss.Node).Down:
		return fmt.Sprintf("%s: the old node's data will be saved as a snapshot when %s is online again", what, node)
	}
	return fmt.Sprintf("%s: %s has not yet saved its old data as a snapshot", what, node)
}

func formatUTC(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }
