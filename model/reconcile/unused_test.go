package reconcile_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const unusedDB = "default/db/process"

func storeUnusedDB(c *modeltest.Cluster, snapshot string) state.Code {
	return c.Apply(state.GiveUpState{System: "default", Service: "db", Container: "process", Node: "id-n1", Epoch: 1, ToSnapshot: snapshot})[0].Code
}

// leftWithUnusedData returns a cluster that n1 has left, after it had the data of the undeployed service db.
func leftWithUnusedData(t *testing.T) *modeltest.Cluster {
	c := copied(t, "copies = 1")
	c.Upgrade()
	if len(c.S.UnusedOn("id-n1")) > 0 || storeUnusedDB(c, "copy") == state.OK {
		t.Fatal("the data of a deployed service count as unused")
	}
	c.Run(modeltest.Service("web", "") + modeltest.Pin(`web = ["n3"]`))
	c.Drain("n1", true)
	if got := c.S.UnusedOn("id-n1"); !slices.Equal(got, []string{unusedDB}) {
		t.Fatalf("unused: %q", got)
	}
	c.Must(state.TakeSnapshot{Epoch: 1, Snapshot: state.Snapshot{System: "default", Service: "db", Container: "process", ID: "last", Node: "id-n1", At: modeltest.Epoch}})
	if storeUnusedDB(c, "copy") == state.OK {
		t.Fatal("an older snapshot got custody")
	}
	if code := storeUnusedDB(c, "last"); code != state.OK {
		t.Fatal(code)
	}
	if why := state.MayLeave(c.S, "id-n1"); !strings.Contains(why, "no other node that is up has snapshot") {
		t.Fatalf("the only holder of the last snapshot: %q", why)
	}
	last, _ := c.S.NewestSnapshot(unusedDB, nil)
	c.Must(state.HoldSnapshots{Node: "id-n2", Items: []state.HeldSnapshot{{Key: last.Key(), ID: last.ID}}})
	c.Must(state.Leave{ID: "id-n1", Epoch: 1})
	return c
}

func TestUnusedDataOutlastTheirNode(t *testing.T) {
	t.Parallel()
	c := leftWithUnusedData(t)
	c.Deploy(modeltest.Service("db", "state {}") + modeltest.Pin(`db = ["n3"]`))
	if held := c.S.Custody.At(unusedDB); held.Snapshot != "last" || c.S.IsOnlyStored(unusedDB) {
		t.Errorf("a new deployment does not get the last snapshot: %+v", held)
	}
	c.Settle()
	if held := c.S.Custody.At(unusedDB); held.Node != "id-n3" {
		t.Errorf("the data have not reached their new node: %+v", held)
	}
}

func TestGCEndsDataThatAreOnlyASnapshot(t *testing.T) {
	t.Parallel()
	c := leftWithUnusedData(t)
	if got := (snapshots.Collection{System: "default"}).Forgets(c.S); !slices.Equal(got, []string{unusedDB}) {
		t.Fatalf("gc ends %q", got)
	}
	c.Must(state.StartEmpty{Component: unusedDB, Epoch: c.S.Custody.At(unusedDB).Epoch})
	if _, kept := c.S.SnapshotByID(unusedDB, "last"); !kept || c.S.Custody.Has(unusedDB) {
		t.Errorf("the last snapshot is kept: %v; custody: %+v", kept, c.S.Custody.At(unusedDB))
	}
}

// For these data leave ends with an error that names gc.
func TestUnusedDataThatNoSnapshotTakesAlong(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "replicas = 1")
	c.Run(modeltest.Service("web", "") + modeltest.Pin(`web = ["n3"]`))
	if unused := c.S.UnusedOn("id-n1"); len(unused) != 1 || c.S.CanStoreUnused(unused[0]) {
		t.Errorf("unused are %q", unused)
	}
}
