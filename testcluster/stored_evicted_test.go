//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
)

// The remote has the only copy of the snapshots that the release has evicted.
//
//ci:core
//ci:releases
//soak:releases
func TestEvictedSnapshotsOfARelease_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	release.EachSince(t, release.Fourth, evictedSnapshotsOfARelease)
}

func evictedSnapshotsOfARelease(t *testing.T, r release.Release) {
	t.Parallel()
	n := Start(t, 1, WithDisk(smallDisk), WithAgent(r.Program(t))).Node(0)
	s, taken := startPhotoHistory(t, n, 4)
	n.KillAgent()
	ballast := fillUpTo(t, n, smallDisk/8)
	n.Start()
	awaitOutput(t, n, fmt.Sprintf("snapshot %d is now kept on remote far", len(taken)-1), "events", "--tail", "1000")
	succeeded(t, os.Remove(ballast))

	upgradeCold(t, n.c)
	n.c.AwaitSettled(smokeTimeout, 1)
	deployed(t, cli(t, n, "backup", "run"))
	s.restoresEach(taken)
}
