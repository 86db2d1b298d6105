package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const gibibyte = 1 << 30

// secondCopySite runs db on n1. Each node has 30 GiB free, of which it spares 20.
func secondCopySite(t *testing.T, policy string, nodes ...string) *modeltest.Cluster {
	c := siteOf(t, nodes...)
	c.Announce(state.AttrDisk, fmt.Sprint(int64(40*gibibyte)), nodes...)
	leaveFree(c, 30, nodes...)
	c.Run(modeltest.Service("db", "state {\nsecond_copy = true\n"+policy+"\n}") + modeltest.Pin(`db = ["n1"]`))
	return c
}

func leaveFree(c *modeltest.Cluster, gibibytes int64, nodes ...string) {
	c.Announce(state.AttrDiskFree, fmt.Sprint(gibibytes*gibibyte), nodes...)
}

func addSecondCopy(c *modeltest.Cluster, id string) state.Snapshot {
	return c.AddSnapshot("db", state.Snapshot{ID: id, At: modeltest.Epoch, Size: 5 * gibibyte, SecondCopy: true, Incidental: true})
}

func TestSecondCopyInterval(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		policy, nodes string
		pause, want   time.Duration
	}{
		"hourly":        {"", "n1 n2", time.Second, time.Hour},
		"long pause":    {"", "n1 n2", 12 * time.Second, 201 * time.Minute},
		"one node":      {"", "n1", 0, 0},
		"one copy":      {"copies = 1", "n1 n2", 0, 0},
		"more copies":   {"copies = 3", "n1 n2", 0, time.Hour},
		"own schedule":  {`every = "6h"`, "n1 n2", 0, 6 * time.Hour},
		"would restart": {"freeze = false", "n1 n2", 0, 0},
	} {
		c := secondCopySite(t, k.policy, strings.Fields(k.nodes)...)
		c.AddSnapshot("db", state.Snapshot{ID: "a", Cut: state.Cut{Pause: k.pause}})
		if got := snapshots.SnapshotInterval(c.S, "default", "db"); got != k.want {
			t.Errorf("%s: %v, want %v", name, got, k.want)
		}
	}
}

func TestSecondCopyNeverTakesOver(t *testing.T) {
	t.Parallel()
	c := siteOf(t, "n1", "n2", "n3")
	c.Run(modeltest.Service("db", "state { second_copy = true }"))
	c.Decide()
	db := c.Instance("db")
	if due, scheduled := snapshots.NextSnapshot(c.S, db); !scheduled || due.Sub(db.At) > time.Minute {
		t.Errorf("the first is due after %v", due.Sub(db.At))
	}
	if term := c.S.Leases.At(db.LeaseKey()).Wanted.Term; term != state.Unlimited {
		t.Errorf("a lease of %v", term)
	}
	copyEverywhere(c, addSecondCopy(c, "a"))
	c.Fenced(c.S.NodeName(db.Node))
	if _, _, why := plan.TakeOverOf(c.S, db.CustodyKey(), modeltest.Epoch); !strings.Contains(why, "--take-over") {
		t.Errorf("against a take-over: %q", why)
	}
}

func TestSecondHolder(t *testing.T) {
	t.Parallel()
	c := secondCopySite(t, "", "n1", "n2", "n3")
	snap := addSecondCopy(c, "a")
	expect := func(when string, want ...string) {
		t.Helper()
		if got := plan.TrustIn(config.ParseKnown, c.S).WantedHolders(snap); !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", when, got, want)
		}
	}
	leaveFree(c, 14, "n2", "n3")
	expect("without room", "id-n1")
	leaveFree(c, 16, "n3")
	expect("with room", "id-n1", "id-n3")
	c.Must(state.HoldSnapshots{Node: "id-n3", Items: []state.HeldSnapshot{{Key: snap.Key(), ID: snap.ID}}})
	leaveFree(c, 11, "n3")
	leaveFree(c, 30, "n2")
	snap = addSecondCopy(c, "b")
	expect("the next", "id-n1", "id-n3")
	c.Down("n3")
	expect("its holder is down", "id-n1", "id-n2")
	c.S = plan.WithNodes(c.S, func(n state.Node) state.Node { n.Server = false; return n }, "id-n2")
	expect("a worker is left", "id-n1")
}

func TestSecondCopiesExpireApart(t *testing.T) {
	t.Parallel()
	c := secondCopySite(t, "keep = 2", "n1", "n2")
	expect := func(when, want string) {
		t.Helper()
		c.Must(state.DropSnapshots{Keys: snapshots.Surplus(c.S, "default", func(service string) state.StatePolicy { return snapshots.Retention(c.S, "default", service) })})
		got := ""
		for _, snap := range c.S.ServiceSnapshots("default", "db") {
			got += snap.ID
		}
		if got != want {
			t.Errorf("%s: %s, want %s", when, got, want)
		}
	}
	addSecondCopy(c, "a")
	c.AddSnapshot("db", state.Snapshot{ID: "a"}) // a person asks for the same data
	c.AddSnapshot("db", state.Snapshot{ID: "b", Incidental: true})
	copyEverywhere(c, addSecondCopy(c, "c"))
	for _, id := range []string{"d", "e", "f", "g"} {
		addSecondCopy(c, id)
	}
	expect("while copying lags", "abcfg")
	leaveFree(c, 1, "n1", "n2")
	up := c.S
	c.Down("n1")
	expect("while the data are out of reach", "abcfg")
	c.S = up
	expect("on a full disk", "ab")
}

func TestSecondCopyLeavesDailyBackups(t *testing.T) {
	t.Parallel()
	c := secondCopySite(t, "", "n1", "n2")
	c.S.Remotes = c.S.Remotes.Set("r", state.Remote{})
	c.AddSnapshot("db", state.Snapshot{ID: "a", At: modeltest.Epoch})
	for after, want := range map[time.Duration]string{time.Hour: snapshots.WhySecondCopy, 24 * time.Hour: "every 24h0m0s"} {
		if got := snapshots.WhyScheduled(c.S, c.Instance("db"), modeltest.Epoch.Add(after)); got != want {
			t.Errorf("after %v: %q, want %q", after, got, want)
		}
	}
}
