//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func clusterOn(t testing.TB, n *Node) (shown api.Cluster) {
	t.Helper()
	succeeded(t, n.Query(t.Context(), &shown, "cluster", "show"))
	return shown
}

func nobodyWasDown(t *testing.T, n *Node) {
	t.Helper()
	if events := cli(t, n, "events").Stdout; strings.Contains(events, " is down") {
		t.Errorf("a live node was marked down:\n%s", events)
	}
}

func TestTimingSetting_Long(t *testing.T) {
	c := real(t, 2)
	voter, standby := c.Node(0), c.Node(1)
	Await(t, "the setting", smokeTimeout, func() error { return standby.CLI(t.Context(), "cluster", "set", "timing=wan").Failure() })
	for _, bad := range []string{"timing=fast", "timing=", "timing", "pace=wan"} {
		if r := standby.CLI(t.Context(), "cluster", "set", bad); r.Code != ExitUsage || !strings.Contains(r.Stderr, "auto") {
			t.Errorf("%s: %+v", bad, r)
		}
	}
	voter.StopGracefully() // show needs no leader
	shown := clusterOn(t, standby)
	if shown.Settings.Timing != "wan" || shown.Timing.HeartbeatTimeout < time.Second || !slices.Equal(shown.Voters, []string{voter.Name}) {
		t.Errorf("%+v", shown)
	}
	voter.Start()
	if out := cli(t, voter, "cluster", "set", "timing=auto").Stdout; !strings.Contains(out, "auto") {
		t.Error(out)
	}
}

// TestAcrossContinents forms a cluster over a slow and lossy network, deploys to it, and kills its leader.
//
//soak:timing
func TestAcrossContinents(t *testing.T) {
	soak.Only(t)
	Require(t)
	t.Parallel()
	c := New(t, 3)
	far := Path{RoundTrip: 400 * time.Millisecond, Jitter: 80 * time.Millisecond, Loss: 5}
	c.ShapeAll(far)
	c.Start()
	c.AwaitVoters(3)
	leader := c.WaitLeader()
	other := c.Node((leader.index + 1) % 3)
	// The log entry of this model needs longer than the timeout of one request.
	dir := t.TempDir()
	model := "service \"files\" {\n  type = \"fileset\"\n}\n" + strings.Repeat("# ballast\n", 12_000)
	succeeded(t, os.WriteFile(filepath.Join(dir, "model.hcl"), []byte(model), 0o600))
	deployed(t, leader.DeployDir(dir))
	cli(t, other, "token", "create")
	if timing := clusterOn(t, other).Timing; timing.RoundTrip < far.RoundTrip-far.Jitter || timing.HeartbeatTimeout < 2*far.RoundTrip {
		t.Errorf("%+v", timing)
	}
	nobodyWasDown(t, other)
	leader.PowerOff()
	awaitMember(t, other, leader.Name, "failed")
	Await(t, "a committed write", smokeTimeout, func() error {
		_, err := other.CreateToken()
		return err
	})
}

// TestSoleVoterWithSlowDisk_Long: a commit outlasts the 10 s after which a request would report that there is no quorum.
func TestSoleVoterWithSlowDisk_Long(t *testing.T) {
	c := real(t, 2, WithSyncCounters())
	disk := c.Node(0).Syncs()
	disk.Hold()
	defer disk.Release()
	defer time.AfterFunc(12*time.Second, disk.Release).Stop()
	cli(t, c.Node(1), "token", "create")
	nobodyWasDown(t, c.Node(1))
}

// BenchmarkDistantFailover is BenchmarkFailover with round trips of 300 ms.
func BenchmarkDistantFailover(b *testing.B) {
	const kills = 20
	far := Path{RoundTrip: 300 * time.Millisecond, Jitter: 30 * time.Millisecond}
	c, w := Start(b, 3), startWitness(b)
	c.ShapeAll(far)
	var all []time.Duration
	for range kills * b.N {
		Await(b, "all nodes know the distance and a leader", smokeTimeout, func() error {
			for _, n := range c.Nodes() {
				if shown := clusterOn(b, n); shown.Leader == "" || shown.Timing.RoundTrip < far.RoundTrip-far.Jitter {
					return fmt.Errorf("%+v", shown)
				}
			}
			return nil
		})
		took, _ := failOver(b, c, w)
		all = append(all, took)
	}
	slices.Sort(all)
	b.ReportMetric(percentile(all, 0.5).Seconds(), "p50-s")
	b.ReportMetric(percentile(all, 0.9).Seconds(), "p90-s")
	b.ReportMetric(slices.Max(all).Seconds(), "max-s")
	b.ReportMetric(0, "ns/op")
}
