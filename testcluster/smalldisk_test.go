//go:build linux

package testcluster

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

const (
	smallDisk  = 160 << 20
	photoBytes = 4 << 20
	mostPhotos = smallDisk * 8 / 10 / photoBytes
)

// photoSite is a node with a small disk, and a bucket.
type photoSite struct {
	t      *testing.T
	n      *Node
	below  string // the files, in the data directory
	s3     remotetest.Server
	bucket *remotetest.Proxy
	key    string
}

func (s *photoSite) addBucket(through *Node) {
	s.s3 = remotetest.MemoryS3(s.t)
	s.bucket, s.key = startBucket(s.t, s.n.c, s.s3), filepath.Join(s.t.TempDir(), "key")
	deployed(s.t, cli(s.t, through, "recovery-key", s.key))
	deployed(s.t, cliWithEnv(s.t, through, s.bucket.Env, "backup", "remote", "add", "far", s.bucket.URL.String()))
}

func (s *photoSite) path(name string) string { return filepath.Join(s.n.DataDir(), s.below, name) }

func noiseOf(bytes int) []byte {
	data := make([]byte, bytes)
	_, _ = rand.Read(data)
	return data
}

// write gives the first so many photos new contents, and returns the hashes of all.
func (s *photoSite) write(photos int) map[string][32]byte {
	for i := range photos {
		succeeded(s.t, os.WriteFile(s.path(fmt.Sprint(i, ".jpg")), noiseOf(photoBytes), 0o644))
	}
	return photosIn(s.path(""))
}

func photosIn(dir string) map[string][32]byte {
	hashes := map[string][32]byte{}
	paths, _ := filepath.Glob(filepath.Join(dir, "*.jpg"))
	for _, path := range paths {
		data, _ := os.ReadFile(path)
		hashes[filepath.Base(path)] = sha256.Sum256(data)
	}
	return hashes
}

func (s *photoSite) has(want map[string][32]byte) {
	s.t.Helper()
	if got := photosIn(s.path("")); !maps.Equal(got, want) {
		s.t.Fatalf("%d photos, which are not the %d that are expected", len(got), len(want))
	}
}

// loseRemoteDuringRestore has the bucket fail once a restore has taken the files, and returns then.
func (s *photoSite) loseRemoteDuringRestore(through *Node, snapshot string, fault remotetest.Fault) <-chan Result {
	failed, ended := make(chan struct{}), make(chan Result, 1)
	tell := sync.OnceFunc(func() { close(failed) })
	s.bucket.Set(fault.When(func(*http.Request) bool {
		_, err := os.Stat(filepath.Join(s.n.DataDir(), "stage/default/photos/in-place"))
		if err == nil {
			tell()
		}
		return err == nil
	}))
	go func() { ended <- cli(s.t, through, "restore", snapshot, "--yes") }()
	select {
	case <-failed:
	case r := <-ended:
		s.t.Fatalf("the restore was not in place: %s%s", r.Stdout, r.Stderr)
	}
	return ended
}

// waitsForRemote expects the program to be down until the bucket is back.
func (s *photoSite) waitsForRemote(through *Node) {
	awaitOutput(s.t, through, "until the restore can continue", "events")
	if s.runs() == nil {
		s.t.Error("the program runs on half of its data")
	}
	s.bucket.Set(nil)
	Await(s.t, "the program", smokeTimeout, s.runs)
}

func photoProgram(t *testing.T, version string) string {
	return writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(`service "photos" {
  type = "process"
  run { command = ["sh", "-c", ": %s; exec sleep 1d"] }
  state { freeze = true }
}`, version)}, nil)
}

func (s *photoSite) runs() error {
	return s.n.Exec(s.t.Context(), "/bin/sh", "-c", "pgrep -x sleep").Failure()
}

func TestFilesFillMostOfTheDisk_Long(t *testing.T) {
	n := real(t, 1, WithDisk(smallDisk)).Node(0)
	s := &photoSite{t: t, n: n, below: "state/default/photos"}
	deployed(t, n.DeployDir(photoProgram(t, "1")))
	first := s.write(mostPhotos)
	succeeded(t, os.WriteFile(s.path("sparse"), nil, 0o644), os.Truncate(s.path("sparse"), smallDisk))
	says(t, cli(t, n, "snapshot", "photos"), 1, "a backup remote on another disk")
	says(t, n.DeployDir(photoProgram(t, "without room")), 0, "photos gets no snapshot before this update", "more than is available")
	s.addBucket(n)
	deployed(t, cli(t, n, "backup", "run"))
	says(t, cli(t, n, "check", "--restore"), 0, "1 snapshot verified")
	says(t, cli(t, n, "drill", "photos"), 0, "was not started")
	says(t, cli(t, n, "snapshots"), 0, "remote far")
	says(t, cli(t, n, "backup", "remote", "remove", "far", "--yes"), 1, "default/photos@1", "--drop-snapshots")
	elsewhere := "file://" + t.TempDir()
	says(t, cli(t, n, "backup", "remote", "set", "far", "--url", elsewhere, "--dry-run"), 0, "last copies", "default/photos@1, taken")
	says(t, cli(t, n, "backup", "remote", "set", "far", "--url", elsewhere), 1, "default/photos@1", "--drop-snapshots")
	var disks []api.NodeDisk
	succeeded(t, n.Query(t.Context(), &disks, "df"))
	if d := disks[0]; d.Store > photoBytes || d.Services[0].Service != "photos" || d.Services[0].Bytes < mostPhotos*photoBytes {
		t.Errorf("the disk has %+v", d)
	}

	for _, fetch := range [][]string{{"snapshots", "resolve"}, {"backup", "fetch", "--from", s.bucket.URL.String(), "--recovery-key-file", s.key}} {
		dir := filepath.Join(t.TempDir(), "one")
		says(t, cliWithEnv(t, n, s.bucket.Env, append(fetch, "photos", dir, "--path", "none.jpg")...), 1, "no such file")
		deployed(t, cliWithEnv(t, n, s.bucket.Env, append(fetch, "photos", dir, "--path", "7.jpg")...))
		if got := photosIn(dir); len(got) != 1 || got["7.jpg"] != first["7.jpg"] {
			t.Errorf("%s gave %d photos, or a wrong one", fetch[1], len(got))
		}
	}

	second := s.write(2)
	deployed(t, n.DeployDir(photoProgram(t, "2")))
	says(t, cli(t, n, "snapshots", "diff", "photos@1"), 0, "0.jpg", "1.jpg")

	// The remote is lost in the middle of a restore, and then the agent.
	ended := s.loseRemoteDuringRestore(n, "photos@1", remotetest.Stall())
	n.KillAgent()
	<-ended
	s.bucket.Set(remotetest.WrongLogin())
	n.Start()
	s.waitsForRemote(n)
	s.has(first)
	Await(t, "a restore of the data of before", smokeTimeout, func() error { return cli(t, n, "restore", "photos@2", "--yes").Failure() })
	s.has(second)
	deployed(t, cli(t, n, "backup", "run"))
	says(t, cli(t, n, "backup", "status"), 0, "REQUESTS")

	n.PowerOff()
	site := Start(t, 1, WithDisk(smallDisk))
	s.n, s.bucket = site.Node(0), startBucket(t, site, s.s3)
	deployed(t, cliWithEnv(t, s.n, s.bucket.Env, "recover", "--from", s.bucket.URL.String(), "--recovery-key-file", s.key, "--yes"))
	s.has(second)
	deployed(t, cli(t, s.n, "backup", "remote", "set", "far", "--writable"))
	third := s.write(1)
	deployed(t, cli(t, s.n, "backup", "run"))
	s.write(1)
	deployed(t, cli(t, s.n, "restore", "photos", "--from-backup", "latest", "--yes"))
	s.has(third)
}

// The files are on a worker, which has no login, and a program uses them.
func TestWorkerStreamsItsFiles_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	c := New(t, 2, WithDisk(smallDisk))
	manager, worker := c.Node(0), c.Node(1)
	manager.Start()
	startWorker(t, worker, manager)
	on := func(n *Node) string {
		return writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(`service "photos" {
  type = "fileset"
  state {}
}
service "album" {
  type       = "process"
  depends_on = ["photos"]
  run {
    command = ["sleep", "1d"]
    env     = { PHOTOS = dep.photos.path }
  }
}
distribution {
  pin = { photos = [%[1]q], album = [%[1]q] }
}`, n.Name)}, nil)
	}
	deployed(t, manager.DeployDir(on(worker)))
	s := &photoSite{t: t, n: worker, below: "state/default/photos/live"}
	s.addBucket(manager)
	deployed(t, cli(t, manager, "backup", "run"))
	s.write(mostPhotos * 3 / 4)

	// The photo that is sent last changes under the stream.
	change := sync.OnceFunc(func() { _ = os.WriteFile(s.path("9.jpg"), noiseOf(photoBytes), 0o644) })
	before := photosIn(s.path(""))
	s.bucket.Set(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if r.ContentLength > photoBytes/8 {
			change()
		}
		server.ServeHTTP(w, r)
	})
	deployed(t, cli(t, manager, "snapshot", "photos"))
	first := photosIn(s.path(""))
	if maps.Equal(first, before) {
		t.Fatal("nothing was streamed")
	}
	s.write(2)
	deployed(t, cli(t, manager, "restore", "photos@2", "--yes"))
	s.has(first)

	s.write(1)
	ended := s.loseRemoteDuringRestore(manager, "photos@2", remotetest.WrongLogin())
	s.waitsForRemote(manager)
	deployed(t, <-ended)
	s.has(first)

	deployed(t, manager.DeployDir(on(manager)))
	s.n = manager
	s.has(first)

	// No node has the snapshot that a second remote needs.
	second, dir := startBucket(t, c, remotetest.MemoryS3(t)), filepath.Join(t.TempDir(), "photos")
	deployed(t, cliWithEnv(t, manager, second.Env, "backup", "remote", "add", "second", second.URL.String()))
	deployed(t, cli(t, manager, "backup", "run"))
	deployed(t, cliWithEnv(t, manager, second.Env, "backup", "fetch", "photos", dir, "--from", second.URL.String(), "--recovery-key-file", s.key))
	if !maps.Equal(photosIn(dir), first) {
		t.Error("the second remote has other photos")
	}
}

func TestHistoryGivesWay_Long(t *testing.T) {
	n := real(t, 1, WithDisk(smallDisk)).Node(0)
	s := &photoSite{t: t, n: n, below: "state/default/photos"}
	deployed(t, n.DeployDir(photoProgram(t, "1")))
	s.addBucket(n)
	const photos = 4
	first := s.write(photos)
	for range 6 {
		deployed(t, cli(t, n, "snapshot", "photos"))
		s.write(photos)
	}
	// Packages and snapshots come to one and a half disks.
	for range 9 {
		deployed(t, n.DeployDir(writeModel(t, map[string]string{"app/bundle": string(noiseOf(photos * photoBytes)),
			"services.hcl": "service \"app\" {\n type = \"package\"\n package = \"app\"\n}"}, nil), "--system", "app"))
	}
	says(t, cli(t, n, "events", "--tail", "1000"), 0, "snapshot 1 is now kept on remote far", "the package of generation 1 was deleted")
	says(t, cli(t, n, "rollback", "--system", "app", "--to", "1", "--yes"), 1, "app had in generation 1 is on no node", "Deploy that version again")
	deployed(t, cli(t, n, "rollback", "--system", "app", "--yes"))

	n.Restart()
	deployed(t, cli(t, n, "backup", "prune", "--yes"))
	deployed(t, cli(t, n, "check"))
	Await(t, "a restore", smokeTimeout, func() error { return cli(t, n, "restore", "photos@1", "--yes").Failure() })
	s.has(first)
	deployed(t, cli(t, n, "backup", "remote", "remove", "far", "--yes", "--drop-snapshots"))
	if list := cli(t, n, "snapshots").Stdout; strings.Contains(list, "remote far") {
		t.Errorf("a remote that is gone holds snapshots:\n%s", list)
	}
}

// The only copy of a streamed snapshot rots, so the next backup has the one before.
func TestFetchWarnsOfALostSnapshot_Long(t *testing.T) {
	n := real(t, 1, WithDisk(smallDisk/2)).Node(0)
	s := &photoSite{t: t, n: n, below: "state/default/photos", key: filepath.Join(t.TempDir(), "key")}
	deployed(t, n.DeployDir(photoProgram(t, "1")))
	s.key = drillRemote(t, n)
	s.write(mostPhotos / 3)
	deployed(t, cli(t, n, "backup", "run"))
	far := filepath.Join(n.c.bin, "far")
	packs, _ := filepath.Glob(filepath.Join(far, "packs", "*"))
	for _, path := range packs {
		if data, _ := os.ReadFile(path); len(data) > photoBytes {
			data[photoBytes/2]++
			succeeded(t, os.WriteFile(path, data, 0o600))
		}
	}
	says(t, cli(t, n, "backup", "check", "--read-data"), 1, "damaged")
	var fetched Result
	Await(t, "a backup without it", smokeTimeout, func() error {
		fetched = cli(t, n, "backup", "fetch", "photos", filepath.Join(t.TempDir(), "out"), "--from", "file://"+far, "--recovery-key-file", s.key)
		return fetched.Failure()
	})
	says(t, fetched, 0, "warning: taking snapshot", "the backup lacks the newer snapshot")
}
