package agent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// The data of db is deleted while its node is dead. Whether db starts there as soon as the node is back or elsewhere, it has none of the old writes.
// The ledger checks that, and that the old writes are still in a snapshot.
func TestDiscardedDataOfADeadNode(t *testing.T) {
	t.Parallel()
	for _, next := range []string{"n1", "n2"} {
		for _, o := range []outage{powerCut, partition} {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, 3, sharedFiles)
				defer s.close()
				s.pin("n1")
				old, component := s.holder(), s.db().CustodyKey()
				o.begin(old)
				s.runUntil("the fence", func() bool { return s.state().Nodes.At(old.id).Fenced })
				s.commit("owner", diff.Diff(s.state(), "default", diff.Manifest{}).Commands(diff.Draft{ID: "down", Kind: state.KindUndeploy, At: time.Now()}))
				s.commit("owner", []state.Command{state.DiscardData{Components: []string{component}}})
				s.ledger.served = nil

				text := s.model + modeltest.Pin(`db = ["`+next+`"]`)
				if next != old.name { // its old program may run until the node hears of the deletion
					o.end(old)
					s.runUntil("the deletion", func() bool { return len(s.state().Nodes.At(old.id).Discards) == 0 })
				}
				s.commit("owner", diff.Diff(s.state(), "default", s.log.MustCompose(text)).Commands(diff.Draft{ID: "up", Kind: state.KindDeploy, Source: modeltest.Source(text), At: time.Now()}))
				if next == old.name {
					o.end(old)
				}
				s.settle()
				if left := s.ledger.onDisk(old); len(left.without(s.ledger.served)) > 0 || s.holder().name != next {
					t.Errorf("db is on %s, and %s still has %v", s.holder(), old, left)
				}
			})
		}
	}
}
