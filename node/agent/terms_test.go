package agent

import (
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// The renewals that follow find the lease held, and wake nobody.
func TestLeaseFromTheKeeperWakesTheLoop(t *testing.T) {
	a := &Agent{host: host{boottime: keeper.Boottime}, changed: make(chan struct{}, 1)}
	a.cfg.Replica = fixedReplica{state: new(state.State)}
	if err := a.syncLeaseWithKeeper(t.Context(), keeper.Boottime()+time.Minute); err != nil {
		t.Fatal(err)
	}
	if len(a.changed) == 0 {
		t.Error("an instance that waits for the lease is not started")
	}
}
