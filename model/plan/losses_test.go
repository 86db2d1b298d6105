package plan_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const notes = "default/notes/process"

// withNotes runs a state on n1, with a snapshot that only n1 and a backup have.
func withNotes(t *testing.T, policy string) *modeltest.Cluster {
	t.Helper()
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	model := modeltest.Service("notes", "state {\n"+policy+"\n}")
	c.Run(model + modeltest.Pin(`notes = ["n1"]`))
	c.Run(model)
	snap := c.AddSnapshot("notes", state.Snapshot{ID: "backed up", At: modeltest.Epoch, Encrypted: true})
	c.Must(state.SetRemote{Config: state.RemoteConfig{Name: "far", URL: "file:///far"}})
	c.Must(state.ClaimRemote{Name: "far", Revision: c.Index})
	c.Must(state.RecordTask{Name: "far", Claim: c.Index, Copies: map[string]state.OffsiteCopy{notes: snapshots.CopyOf([]state.Snapshot{snap})}})
	return c
}

func surplusOf(c *modeltest.Cluster) []string {
	return snapshots.Surplus(c.S, "default", func(string) state.StatePolicy { return state.StatePolicy{Keep: 1} })
}

func TestBackupInAnAutomaticTakeOver(t *testing.T) {
	t.Parallel()
	const scheduled = "take_over = \"10s\"\nevery = \"1h\""
	for _, x := range []struct {
		policy string
		age    time.Duration
		want   bool
	}{{scheduled, time.Hour, true}, {scheduled, 3 * time.Hour, false}, {`take_over = "10s"`, time.Hour, false}} {
		c := withNotes(t, "copies = 2\n"+x.policy)
		c.Fenced("n1")
		if _, _, why := plan.TakeOverOf(c.S, notes, modeltest.Epoch.Add(x.age)); (why == "") != x.want {
			t.Errorf("%+v: %q", x, why)
		}
	}
}

func TestBackupThatTheCatalogueHasDropped(t *testing.T) {
	t.Parallel()
	c := withNotes(t, "")
	c.AddSnapshot("notes", state.Snapshot{ID: "newer"})
	if keys := surplusOf(c); len(keys) > 0 {
		t.Fatalf("retention drops %v, which the newest backup has", keys)
	}
	c.Must(state.DropSnapshots{Keys: []string{c.S.ComponentSnapshots(notes)[0].Key()}})
	c.Must(state.SwitchOff{ID: "id-n1", Epoch: 1}, state.RemoveNode{ID: "id-n1"})
	if best, _ := c.S.Successor(notes, "id-n1"); !c.S.IsLost(notes) || !best.Unlisted || best.Remote != "far" {
		t.Errorf("the custody is %+v, and the best copy %+v", c.S.Custody.At(notes), best)
	}
}

func TestOnlySpareStraysExpire(t *testing.T) {
	t.Parallel()
	c := withNotes(t, "")
	for i, worth := range []state.StrayWorth{"", state.WorthLostCommits, state.WorthSpare} {
		stray := state.Snapshot{System: "default", Service: "notes", Container: "process", Node: "id-n2", ID: fmt.Sprint(i), At: modeltest.Epoch, Stray: true, Worth: worth}
		c.Must(state.TakeSnapshot{Snapshot: stray, Epoch: 1, Foreign: true})
	}
	young := surplusOf(c)
	c.AddSnapshot("notes", state.Snapshot{ID: "later", At: modeltest.Epoch.AddDate(0, 0, 8)})
	old := surplusOf(c)
	c.Down("n1")
	if needed := surplusOf(c); len(young) > 0 || len(needed) > 0 || len(old) != 1 || c.S.Snapshots.At(old[0]).Worth != state.WorthSpare {
		t.Errorf("dropped at once: %v; after a week: %v; while the live data are away: %v", young, old, needed)
	}
}

func TestImportHidesNoBackup(t *testing.T) {
	t.Parallel()
	c := withNotes(t, "")
	imported := state.Snapshot{System: "default", Service: "notes", Container: "process", Node: "id-n1", ID: "imported", Encrypted: true}
	c.Must(state.TakeSnapshot{Snapshot: imported, Epoch: 1, Foreign: true})
	backup := snapshots.CopyOf(snapshots.BackupSnapshots(c.S.ComponentSnapshots(notes)))
	c.Must(state.RecordTask{Name: "far", Claim: c.S.Remotes.At("far").Claim, Copies: map[string]state.OffsiteCopy{notes: backup}})
	if best, _ := c.S.Successor(notes, "id-n1"); best.Snapshot.ID != "backed up" {
		t.Errorf("the best copy is %+v", best)
	}
}
