//go:build linux

package testcluster

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

// No backup has the older snapshots, so an eviction moves their only copy.
//
//ci:core
//soak:kills
func TestInterruptedEvictionsLoseNothing_Long(t *testing.T) {
	n := real(t, 1, WithDisk(smallDisk)).Node(0)
	crashPoints := soak.Pick(4, 4, 10)
	s, taken := startPhotoHistory(t, n, 2*crashPoints+2)
	n.KillAgent()
	ballast := fillUpTo(t, n, smallDisk/8)

	swallow := remotetest.Answer(http.StatusOK, "")
	for _, loss := range []remotetest.Fault{
		remotetest.WrongLogin().On(http.MethodPut, "/packs/"),
		swallow.On(http.MethodPut, "/packs/"),
		lostAfterUpload(),
	} {
		s.bucket.Set(loss)
		before := failedEvictions(n)
		n.Start()
		Await(t, "a failed eviction", smokeTimeout, func() error {
			if failedEvictions(n) == before {
				return errors.New(n.LogTail(3))
			}
			return nil
		})
		n.KillAgent()
	}
	for point := 1; point <= crashPoints; point++ {
		s.killAfterUpload(point)
		succeeded(t, os.Remove(ballast))
		fillUpTo(t, n, smallDisk/8)
	}
	s.bucket.Set(nil)
	n.Start()
	awaitOutput(t, n, fmt.Sprintf("snapshot %d is now kept on remote far", len(taken)-1), "events", "--tail", "1000")

	succeeded(t, os.Remove(ballast))
	s.restoresEach(taken)
}

// startPhotoHistory takes snapshots of changing photos, and then the first backup. It returns the hashes in each snapshot.
func startPhotoHistory(t *testing.T, n *Node, snapshots int) (*photoSite, []map[string][32]byte) {
	s := &photoSite{t: t, n: n, below: "state/default/photos/live"}
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": "service \"photos\" {\n type = \"fileset\"\n state { keep = 100 }\n}"}, nil)))
	var taken []map[string][32]byte
	s.write(1) // which all snapshots share
	for range snapshots {
		succeeded(t, os.WriteFile(s.path("new.jpg"), noiseOf(photoBytes/4), 0o644))
		deployed(t, cli(t, n, "snapshot", "photos"))
		taken = append(taken, photosIn(s.path("")))
	}
	s.addBucket(n)
	deployed(t, cli(t, n, "backup", "run"))
	return s, taken
}

// restoresEach prunes the remote first.
func (s *photoSite) restoresEach(taken []map[string][32]byte) {
	deployed(s.t, cli(s.t, s.n, "backup", "prune", "--yes"))
	for i, photos := range taken {
		deployed(s.t, cli(s.t, s.n, "restore", fmt.Sprint("photos@", i+1), "--yes"))
		s.has(photos)
	}
	deployed(s.t, cli(s.t, s.n, "check"))
	deployed(s.t, cli(s.t, s.n, "backup", "check", "--read-data"))
}

// fillUpTo leaves so many bytes of a node's disk free, and returns the file that takes the rest.
func fillUpTo(t *testing.T, n *Node, free int64) string {
	var disk unix.Statfs_t
	succeeded(t, unix.Statfs(n.DataDir(), &disk))
	ballast := filepath.Join(n.DataDir(), "ballast")
	runHere(t, "fallocate", "-l", fmt.Sprint(int64(disk.Bavail)*disk.Bsize-free), ballast)
	return ballast
}

func failedEvictions(n *Node) int { return strings.Count(n.LogTail(10_000), "evict snapshot") }

// uploadsPhoto tells the pack of a snapshot from that of State.
func uploadsPhoto(r *http.Request) bool { return r.ContentLength > photoBytes/8 }

// lostAfterUpload takes a photo, and then refuses everything.
func lostAfterUpload() remotetest.Fault {
	var lost atomic.Bool
	return remotetest.WrongLogin().When(func(r *http.Request) bool { return lost.Load() || uploadsPhoto(r) && lost.Swap(true) })
}

// killAfterUpload starts the agent, and kills it at the nth sync after an eviction has sent a photo.
func (s *photoSite) killAfterUpload(nth int) {
	syncs := CountSyncs()
	arm := sync.OnceFunc(func() { syncs.Arm(nth, AgentKilled) })
	s.bucket.Set(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if server.ServeHTTP(w, r); uploadsPhoto(r) {
			arm()
		}
	})
	s.n.Launch(WithSyncs(syncs))
	s.n.AwaitExit(smokeTimeout)
	if !syncs.Disarm() {
		s.t.Fatalf("the agent ended before sync %d:\n%s", nth, s.n.LogTail(20))
	}
}
