package plan_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func claimFar(c *modeltest.Cluster) {
	c.Must(state.SetRemote{Config: state.RemoteConfig{Name: "far", URL: "file:///far"}, Revision: c.S.Remotes.At("far").Revision})
	c.Must(state.ClaimRemote{Name: "far", Revision: c.S.Remotes.At("far").Revision})
}

func clusterWithFar(t modeltest.Tester, policy string) *modeltest.Cluster {
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	c.Run(modeltest.Service("a", "state {\n"+policy+"\n}") + modeltest.Pin(`a = ["n1"]`))
	claimFar(c)
	return c
}

func TestWhichSnapshotsGiveWay(t *testing.T) {
	for name, tc := range map[string]struct {
		policy, node, pinned string
		chains               [3]string
		want                 []string
	}{
		"the newest last":      {node: "id-n1", want: []string{"0", "1", "2"}},
		"not off-site":         {policy: "offsite = false", node: "id-n1"},
		"being restored":       {node: "id-n1", pinned: "1", want: []string{"0", "2"}},
		"a take-over's copy":   {policy: "copies = 2", node: "id-n2", want: []string{"0", "1"}},
		"the chain that grows": {node: "id-n1", chains: [3]string{"old", "open", "open"}, want: []string{"0"}},
	} {
		c := clusterWithFar(t, tc.policy)
		for i, chain := range tc.chains {
			snap := c.AddSnapshot("a", state.Snapshot{ID: fmt.Sprint(i), At: modeltest.Epoch.Add(time.Duration(i)), Encrypted: true, Archive: state.Archive{Chain: chain}})
			c.Must(state.HoldSnapshots{Node: tc.node, Items: []state.HeldSnapshot{{Key: snap.Key(), ID: snap.ID}}})
		}
		c.Must(state.PinSnapshot{Component: c.Instance("a").CustodyKey(), Node: "id-n1", ID: tc.pinned})
		var got []string
		for _, snap := range snapshots.EvictableSnapshots(c.S, tc.node) {
			got = append(got, snap.ID)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: %q give way, want %q", name, got, tc.want)
		}
	}
}

// Evictions are decided on any earlier State, and arrive after remotes were changed or removed.
func TestEverySnapshotKeepsAHolder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := clusterWithFar(t, "copies = 2")
		r, past := c.Instance("a"), []*state.State{c.S}
		node, content := rapid.SampledFrom([]string{"id-n1", "id-n2"}), rapid.SampledFrom([]string{"x", "y", "z"})
		t.Repeat(map[string]func(*rapid.T){
			"take": func(t *rapid.T) {
				c.Apply(state.TakeSnapshot{Epoch: c.S.Nodes.At(r.Node).Epoch, Snapshot: state.Snapshot{System: r.System, Service: r.Service, Container: r.Container, Node: r.Node,
					ID: content.Draw(t, "id"), Encrypted: true, Remote: rapid.SampledFrom([]string{"", "far"}).Draw(t, "streamed to")}})
			},
			"copy": func(*rapid.T) {
				for key, snap := range c.S.Snapshots.All() {
					for _, id := range plan.TrustIn(config.ParseKnown, c.S).WantedHolders(snap) {
						c.Must(state.HoldSnapshots{Node: id, Items: []state.HeldSnapshot{{Key: key, ID: snap.ID}}})
					}
				}
				if newest, ok := c.S.NewestSnapshot(r.CustodyKey(), nil); ok && !slices.Contains(newest.Holders, "id-n2") {
					t.Fatalf("no copy for a take-over: %+v", newest)
				}
			},
			"evict": func(t *rapid.T) {
				seen, id := past[rapid.IntRange(0, len(past)-1).Draw(t, "seen")], node.Draw(t, "node")
				for _, snap := range snapshots.EvictableSnapshots(seen, id) {
					res := c.Apply(state.EvictSnapshot{Key: snap.Key(), ID: snap.ID, Node: id, Remote: "far", Claim: seen.Remotes.At("far").Claim})
					if res[0].Code == state.OK && (c.S.IsAwaited(snap) || seen == past[len(past)-1] && slices.Contains(plan.TrustIn(config.ParseKnown, c.S).WantedHolders(c.S.Snapshots.At(snap.Key())), id)) {
						t.Fatalf("%s has evicted what it needs: %+v", id, snap)
					}
				}
			},
			"pin": func(t *rapid.T) {
				c.Apply(state.PinSnapshot{Component: r.CustodyKey(), Node: r.Node, ID: content.Draw(t, "id")})
			},
			"claim": func(*rapid.T) { claimFar(c) },
			"remove": func(t *rapid.T) {
				before, drop := c.S.Snapshots.Len(), rapid.Bool().Draw(t, "drop")
				if c.Apply(state.RemoveRemote{Name: "far", DropSnapshots: drop}); !drop && c.S.Snapshots.Len() < before {
					t.Fatal("snapshots went unasked")
				}
			},
			"": func(t *rapid.T) {
				past = append(past, c.S)
				for _, snap := range c.S.Snapshots.All() {
					if !c.S.Remotes.Has(snap.Remote) && (snap.Remote != "" || len(snap.Holders) == 0) {
						t.Fatalf("no holder: %+v", snap)
					}
				}
			},
		})
	})
}

func TestWhichPackagesGiveWay(t *testing.T) {
	c := modeltest.NewClusterOfVersion(t, 1, 10)
	deploy := func(trees ...string) {
		for _, tree := range trees {
			sys := c.S.Systems.At("app")
			id := fmt.Sprint(sys.Intent)
			c.Must(state.Begin{Proposal: id, System: "app", Base: sys.Generation, Kind: state.KindDeploy},
				state.Part{Proposal: id, Packages: map[string]string{"web": tree}}, state.Commit{Proposal: id, Parts: 1},
				state.Finish{System: "app", Intent: sys.Intent + 1, Generation: sys.Generation + 1, Outcome: state.Settled})
		}
	}
	deploy("of an earlier release")
	c.Upgrade()
	deploy("oldest", "again", "old", "before", "again")
	var got []string
	for _, p := range snapshots.OldPackages(c.S) {
		got = append(got, p.Tree)
	}
	if !slices.Equal(got, []string{"oldest", "old"}) {
		t.Errorf("%q give way", got)
	}
	if res := c.Apply(state.Configure{Generations: 1}, state.Configure{Generations: 2}); res[0].Code == state.OK || c.S.Intents.Len() != 2 {
		t.Errorf("%v; %d deployments stay", res, c.S.Intents.Len())
	}
}
