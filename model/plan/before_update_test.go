package plan_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

func photoProject(title, policy string) string {
	return fmt.Sprintf(`service "photos" {
  type = "volume"
  state { %s }
}
service "app" {
  type  = "image"
  image = "app"
  run { env = { TITLE = %q } }
  volume "data" {
    from = "photos"
    path = "/data"
  }
}`, policy, title)
}

func TestSnapshotBeforeUpdateIsForecast(t *testing.T) {
	t.Parallel()
	busy := budget.Forecast{Bytes: 5 << 30, BusyBytes: 5 << 30, BusyRead: 5 * time.Second}
	full := budget.Forecast{Bytes: 5 << 30, Growth: 5 << 30, Lack: 1 << 30}
	for name, c := range map[string]struct {
		image, policy string
		forecast      budget.Forecast
		want          string
	}{
		"a setting, little data": {"one", "", budget.Forecast{}, ""},
		"a setting, a busy file": {"one", "", busy, "photos gets no snapshot before this update: the programs that use the data would be paused for about 5s, while the snapshot reads 5.0 GiB of files that they are writing. No earlier snapshot exists"},
		"an image, a busy file":  {"two", "", busy, "photos gets a snapshot before this update. The snapshot takes about 5s, and pauses the programs that use the data for about 5s"},
		"an image, no room":      {"two", "", full, "can change the data of photos, and no snapshot of that data can be taken first: the snapshot would take 5.0 GiB of disk space, which is 1.0 GiB more than is available"},
		"required, a busy file":  {"one", "at_upgrade = true", busy, "photos gets a snapshot"},
		"required, no room":      {"one", "at_upgrade = true", full, "this update will probably fail"},
		"turned off":             {"two", "at_upgrade = false", full, ""},
	} {
		cluster := modeltest.NewCluster(t, 1)
		cluster.Upgrade()
		cluster.Image = "one"
		cluster.Run(photoProject("first", ""))
		cluster.Image = c.image
		then, stores := plan.StoresBeforeUpdate(cluster.Plan(photoProject("second", c.policy)), cluster.S, diff.Draft{Kind: state.KindDeploy})
		got := ""
		for _, store := range stores {
			text, isTaken := timelines.DescribeForecast(then, store.InstanceSpec, c.forecast)
			if got += text; isTaken != (text == "" || strings.Contains(text, "gets a snapshot")) {
				t.Errorf("%s: taken is %t: %q", name, isTaken, text)
			}
		}
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestRestoreWithoutRoomIsForecast(t *testing.T) {
	t.Parallel()
	cluster := modeltest.NewCluster(t, 1)
	cluster.Upgrade()
	cluster.Run(modeltest.Service("db", "state {}"))
	db := cluster.Instance("db").InstanceSpec
	held := cluster.S.Custody.At(db.CustodyKey())
	held.Wanted = "older"
	cluster.S.Custody = cluster.S.Custody.Set(db.CustodyKey(), held)
	slow, full := budget.Forecast{Bytes: 1 << 40, BusyRead: time.Hour}, budget.Forecast{Growth: 2 << 30, Lack: 1 << 30}
	ofSlow, _ := timelines.DescribeForecast(cluster.S, db, slow)
	if ofFull, _ := timelines.DescribeForecast(cluster.S, db, full); ofSlow != "" || !strings.Contains(ofFull, "will probably fail") {
		t.Errorf("got %q and %q", ofSlow, ofFull)
	}
}

func TestOnlyAnOptionalSnapshotMayBeSkipped(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		policy, node string
		want         state.Code
	}{
		"by default": {"", "n1", state.OK},
		"at_upgrade": {"at_upgrade = true", "n1", state.ErrGate},
		"a move":     {"", "n2", state.ErrGate},
	} {
		cluster := modeltest.NewCluster(t, 2)
		cluster.Upgrade()
		cluster.Run(modeltest.Service("db", "state {}") + modeltest.Pin(`db = ["n1"]`))
		old := cluster.Instance("db")
		changed := strings.Replace(modeltest.Service("db", "state {\n"+c.policy+"\n}"), `["run"]`, `["run", "anew"]`, 1)
		cluster.Deploy(changed + modeltest.Pin(fmt.Sprintf("db = [%q]", c.node)))
		cluster.Advance(cluster.Instance("db"))
		cluster.Claim(cluster.S.Instances.At(old.Key), state.Saving)
		old = cluster.S.Instances.At(old.Key)
		report := state.Report{Instance: old.Key, Phase: state.Saved, Claim: old.Claim, Unsaved: true}
		verdict := cluster.Apply(state.Reports{Node: old.Node, Epoch: cluster.S.Nodes.At(old.Node).Epoch, Items: []state.Report{report}})[0].Verdicts[0]
		cluster.Settle()
		if skipped := len(cluster.SnapshotsOf("db")) == 0; verdict.Code != c.want || skipped != (c.want == state.OK) || cluster.Instance("db").Phase != state.Active {
			t.Errorf("%s: %+v, with the snapshots %v", name, verdict, cluster.SnapshotsOf("db"))
		}
	}
}

func TestOptionalSnapshotGivesWayOnAFullDisk(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		optional bool
		free     string
		goes     bool
	}{{true, "1000", true}, {true, "50000000000", false}, {false, "1000", false}} {
		cluster := modeltest.NewCluster(t, 1)
		cluster.Upgrade()
		cluster.Run(modeltest.Service("db", "state {}"))
		snap := cluster.AddSnapshot("db", state.Snapshot{ID: "before", Size: 30e9, Before: 1, Optional: c.optional})
		cluster.Announce(state.AttrDisk, "100000000000", "n1")
		cluster.Announce(state.AttrDiskFree, c.free, "n1")
		cluster.Decide()
		surplus := snapshots.Surplus(cluster.S, "default", func(string) state.StatePolicy { return cluster.S.Policy("default", "db") })
		cluster.Must(state.DropSnapshots{Keys: surplus})
		if cluster.S.Snapshots.Has(snap.Key()) == c.goes {
			t.Errorf("%+v: the surplus is %v", c, surplus)
		}
	}
}
