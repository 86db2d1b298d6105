package snapshots_test

import (
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func comesInCarrier(c *modeltest.Cluster) bool {
	db := c.Instance("db").CustodyKey()
	return snapshots.ComesInCarrier(c.S, slices.Concat(c.S.ComponentSnapshots(db), c.S.ComponentSnapshots(modeltest.Server)), db)
}

// addChain records a chain whose WAL was cut just after the State read.
func addChain(c *modeltest.Cluster, read *state.State, minute int) state.Snapshot {
	chain := state.Snapshot{ID: atMinute(minute).String(), At: atMinute(minute), Archive: state.Archive{Chain: "a"}}
	chain.System, chain.Service, chain.Container = state.SplitCustodyKey(modeltest.Server)
	return c.AddSnapshot("pg", snapshots.WithContents(read, chain))
}

func TestContentsNeedNoClocks(t *testing.T) {
	c := modeltest.NewReplicated(t, "")
	c.AddSnapshot("db", state.Snapshot{ID: "first", At: atMinute(40)})
	if addChain(c, c.S, 30); !comesInCarrier(c) {
		t.Error("an earlier dump wins over a chain")
	}
	if c.AddSnapshot("db", state.Snapshot{ID: "second", At: atMinute(20)}); comesInCarrier(c) {
		t.Error("a chain wins over a later dump")
	}
	if c.AddSnapshot("pg", state.Snapshot{ID: "stopped", At: atMinute(10)}); !comesInCarrier(c) {
		t.Error("an earlier dump wins over a copy of the stopped server")
	}
}

func TestChainLacksADatabaseThatIsBeingLoaded(t *testing.T) {
	c := modeltest.NewReplicated(t, "")
	dump, db := c.AddSnapshot("db", state.Snapshot{ID: "dump", At: atMinute(1)}), c.Instance("db")
	loading := *c.S
	loading.Custody = loading.Custody.Set(db.CustodyKey(), state.Custody{Snapshot: dump.ID})
	c.S.Custody = c.S.Custody.Set(db.CustodyKey(), state.AfterActive(&loading, db.InstanceSpec, loading.Index+1))
	chain := addChain(c, &loading, 2)
	if comesInCarrier(c) {
		t.Error("a chain from during the load wins")
	}
	if !chain.At.Equal(atMinute(2)) || !snapshots.LacksDatabase(c.S, chain) {
		t.Errorf("of %v, with %+v", chain.At, chain.Contents)
	}
	if chain = addChain(c, c.S, 3); !comesInCarrier(c) || snapshots.LacksDatabase(c.S, chain) {
		t.Error("the dump wins over a chain from after the load")
	}
}
