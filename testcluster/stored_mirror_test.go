//go:build linux

package testcluster

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// TestMirrorOfARelease_Long lets a release store a mirror, a snapshot group of two volumes, and samples of its nodes' use.
// After the upgrade, the release's replica takes over, the group is restored, and the samples are unchanged.
//
//ci:core
//ci:releases
//soak:releases
func TestMirrorOfARelease_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/usr/*bin/mkfs.xfs")
	t.Parallel()
	release.EachSince(t, release.Fifth, mirrorOfARelease)
}

func mirrorOfARelease(t *testing.T, r release.Release) {
	p := deployNotes(t, released(t, r, WithFakeDRBD()), "mirror: true")
	p.awaitPair()
	p.note("", "saved")
	deployed(t, p.cli("snapshot"))
	group := p.groupedSnapshotOf("volume-files")
	p.note("saved", "mirrored")
	minute, samples := awaitSampledMinute(t, p.node)

	upgradeFrom(t, p.c, r, func(*Node) { p.awaitPair() })
	if now, err := samplesOfMinute(t, p.node, minute); err != nil || !reflect.DeepEqual(now, samples) {
		t.Errorf("the release had the samples %+v, and now there are %+v: %v", samples, now, err)
	}

	p.c.AwaitVoters(3)
	primary, _ := p.awaitPair()
	primary.PowerOff()
	awaitOutput(t, p.node, "in a failover from "+primary.Name, "events", "--tail=-1")
	primary.Revive()
	p.awaitPair()
	p.note("saved mirrored", "promoted")

	whenIdle(t, p.node, "restore", "--system", p.system, group, "--together", "--yes")
	p.note("saved", "restored")
}

// groupedSnapshotOf returns SERVICE@NUMBER for a snapshot that was taken together with another one.
func (p notesSite) groupedSnapshotOf(service string) string {
	p.Helper()
	all, err := p.node.API().Snapshots(p.Context(), p.system, service)
	if err != nil || len(all) == 0 || len(all[0].CutWith) == 0 {
		p.Fatalf("the newest snapshot of %s is in no group: %+v, %v", service, all, err)
	}
	return fmt.Sprint(service, "@", all[0].Generation)
}

// awaitSampledMinute returns a minute that has ended, and what every node has stored for it.
func awaitSampledMinute(t *testing.T, n *Node) (minute time.Time, samples []api.NodeReport) {
	t.Helper()
	Await(t, "a minute with samples of all nodes", 2*time.Minute, func() (err error) {
		const lastSampleIsIn = 5 * time.Second
		minute = time.Now().Add(-lastSampleIsIn - time.Minute).Truncate(time.Minute)
		samples, err = samplesOfMinute(t, n, minute)
		return err
	})
	return minute, samples
}

func samplesOfMinute(t *testing.T, n *Node, minute time.Time) ([]api.NodeReport, error) {
	report, err := n.API().UsageReport(t.Context(), api.UsageReportQuery{Since: minute, Until: minute.Add(time.Minute), Periods: 1})
	if err != nil || len(report.Nodes) != len(n.c.Nodes()) {
		return nil, errors.Join(err, fmt.Errorf("the report has %d nodes", len(report.Nodes)))
	}
	for _, node := range report.Nodes {
		if len(node.Periods) == 0 {
			return nil, fmt.Errorf("%s has no samples of %s %s", node.Node, minute.Format(time.TimeOnly), node.Missing)
		}
	}
	return report.Nodes, nil
}
