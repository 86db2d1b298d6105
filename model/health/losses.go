package health

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// checkLosses reports data that went with a node, and take-overs that may have dropped writes.
func (e *examination) checkLosses(system string) {
	for component := range e.s.Custody.Refs(system + "/") {
		if e.s.IsLost(component) {
			e.add(lostData(e.s, component))
		}
	}
	for _, loss := range e.s.Losses.Prefix(system + "/") {
		mayBeCalledOff := e.s.Custody.At(loss.Component).MayReturnTo(loss.Node) && loss.AwaitsCopy()
		if loss.Dismissed || loss.Clean || mayBeCalledOff {
			continue
		}
		_, service, _ := state.SplitCustodyKey(loss.Component)
		e.add(Problem{Code: WritesLost, System: system, Service: service, Subject: fmt.Sprint(loss.Index), Since: loss.At,
			Message: DescribeLoss(e.s, loss), Hint: "isonomia snapshots salvage " + service})
	}
}

// lostData never hints at an empty start, for hints are pasted.
func lostData(s *state.State, component string) Problem {
	system, service, _ := state.SplitCustodyKey(component)
	node := s.Custody.At(component).LostWith
	list := "isonomia snapshots --copies " + service
	p := Problem{Code: DataLost, System: system, Service: service, Since: s.Removed.At(node).At, Hint: list}
	outlook := "it waits for a restore, from a stray snapshot or an import, or with --empty"
	if best, _ := s.Successor(component, node); best.Unlisted {
		outlook = fmt.Sprintf("remote %s has a backup of %s", best.Remote, clock(best.At))
		p.Hint = reconcile.FromBackupCommand(service, best)
	} else if best.IsStored() {
		outlook = fmt.Sprintf("snapshot %d of %s has them as of %s", best.Snapshot.Generation, best.Snapshot.Service, clock(best.At))
		p.Hint = fmt.Sprintf("isonomia restore %s@%d", best.Snapshot.Service, best.Snapshot.Generation)
	}
	if !isPlaced(s, system, service) {
		p.Severity = Warning
		p.Hint = list
	}
	p.Message = fmt.Sprintf("the data of %s were lost with %s: %s", service, s.NodeName(node), outlook)
	return p
}

// DescribeLoss says which writes a service lacks, and where they are.
func DescribeLoss(s *state.State, loss state.Loss) string {
	_, service, _ := state.SplitCustodyKey(loss.Component)
	node := s.NodeName(loss.Node)
	what := fmt.Sprintf("%s went on without what %s wrote after %s", service, node, clock(loss.Since))
	if loss.Base == "" {
		what = fmt.Sprintf("%s went on from a replica that may lack %ss of %s", service, plan.WriteNoun(loss.Component), node)
	}
	switch {
	case loss.Stray != 0:
		return fmt.Sprintf("%s: that copy is saved as snapshot %d", what, loss.Stray)
	case loss.Gone:
		return what + ": that copy is gone"
	case s.Nodes.At(loss.Node).Down:
		return fmt.Sprintf("%s: that copy is saved when %s is back", what, node)
	}
	return fmt.Sprintf("%s: %s has yet to save that copy", what, node)
}

func clock(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }
