package testcluster

import (
	"crypto/rand"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

// startBucket lets the nodes reach an S3 server, through a proxy that can fail.
func startBucket(t *testing.T, c *Cluster, s remotetest.Server) *remotetest.Proxy {
	t.Helper()
	l, err := c.network.listen(0)
	succeeded(t, err)
	bucket := remotetest.NewProxy(t, s)
	server := &http.Server{Handler: bucket, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(l) }() // until Close
	t.Cleanup(func() { server.Close() })
	bucket.URL.Endpoint = "http://" + l.Addr().String()
	return bucket
}

// awaitRemoteProblem waits until the problems with remotes contain all texts; without any, until there is none.
func awaitRemoteProblem(t *testing.T, n *Node, texts ...string) {
	t.Helper()
	Await(t, fmt.Sprintf("problems with %q", texts), smokeTimeout, func() error {
		all, err := n.API().Overview(t.Context(), true)
		found := slices.DeleteFunc(all.Problems, func(p api.Problem) bool {
			return !strings.HasPrefix(p.Code, "backup_") && !strings.HasPrefix(p.Code, "remote_")
		})
		if len(texts) == 0 && len(found) > 0 || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(fmt.Sprint(found), text) }) {
			return fmt.Errorf("%v", found)
		}
		return err
	})
}

const backedUpModel = `
service "notes" {
  type = "process"
  run {
    command = ["sleep", "1000000"]
    env     = { WORD = "canary-of-the-model" }
  }
  state {}
}
service "cache" {
  type = "sqlite-database"
  state { offsite = false }
}
service "web" {
  type = "process"
  run { command = ["sleep", "1000000"] }
}
distribution {
  pin = { notes = [%q] }
}`

func deployBackedUp(t *testing.T, n *Node) {
	t.Helper()
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(backedUpModel, n.Name)}, nil)))
}

// writeNotes replaces the data of notes by half a megabyte that does not compress.
func writeNotes(t *testing.T, n *Node) string {
	t.Helper()
	data := make([]byte, 1<<19)
	_, _ = rand.Read(data)
	copy(data, "canary-of-the-data")
	succeeded(t, os.WriteFile(filepath.Join(n.DataDir(), "state/default/notes/text"), data, 0o644))
	return string(data)
}

// wantNotes reads the newest backup with nothing but the recovery key.
func wantNotes(t *testing.T, n *Node, s remotetest.Server, url, key, want string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "notes")
	deployed(t, cliWithEnv(t, n, s.Env, "backup", "fetch", "notes", dir, "--from", url, "--recovery-key-file", key))
	for _, content := range contentsBelow(t, dir) {
		if content == want {
			return
		}
	}
	t.Error("the newest backup lacks the newest data")
}

func contentsBelow(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if content, err := os.ReadFile(path); err == nil { // else a directory, or renamed meanwhile
			files[path] = string(content)
		}
		return err
	})
	succeeded(t, err)
	return files
}

// The state is on another node than the leader, which streams it to a directory that only it has.
func TestBackupToADirectory(t *testing.T) {
	c := real(t, 2)
	n, key, dir := c.Node(1), filepath.Join(t.TempDir(), "key"), filepath.Join(c.Node(0).DataDir(), "far")
	deployBackedUp(t, n)
	data := writeNotes(t, n)
	says(t, cli(t, n, "backup", "run"), 1, "there is no remote")
	add := []string{"backup", "remote", "add", "far", "file://" + dataDir + "/far"}
	says(t, cli(t, n, add...), 1, "isonomia recovery-key FILE", "--confirm")
	deployed(t, cli(t, n, "recovery-key", key))
	says(t, cli(t, n, add...), 0, "will restart default/notes.", "no data to manage: default/web.", "offsite is turned off: default/cache", "not visible on n2")
	says(t, cli(t, n, "backup", "run"), 0, "default/notes: snapshot", "has 1 snapshot")

	var status []api.BackupStatus
	if err := n.Query(t.Context(), &status, "backup", "status"); err != nil || len(status) != 2 {
		t.Fatalf("%+v, %v", status, err)
	}
	if cache, notes := status[0], status[1]; cache.LastOffsite != nil || notes.LastOffsite == nil || !notes.LastOffsite.Equal(*notes.LastSnapshot) || notes.Remotes[0].AgeSeconds == nil {
		t.Errorf("%+v", status)
	}
	says(t, cli(t, n, "backup", "list"), 0, "newest")
	says(t, cli(t, n, "backup", "check"), 0, "checked")
	says(t, cli(t, n, "backup", "prune"), 0, "0 backups dropped")
	says(t, cli(t, n, "audit"), 0, "add the backup remote far: done")
	says(t, cli(t, n, "backup", "remote", "remove", "far", "--yes"), 0, "stay in")
	for path, content := range contentsBelow(t, dir) {
		if strings.Contains(content, "canary-of") {
			t.Errorf("%s is not encrypted", path)
		}
	}
	wantNotes(t, n, remotetest.Server{}, "file://"+dir, key, data)
}

func TestBackupThroughFaultsOfTheRemote_Long(t *testing.T) {
	c := real(t, 1)
	n, key, s3 := c.Node(0), filepath.Join(t.TempDir(), "key"), remotetest.MemoryS3(t)
	bucket := startBucket(t, c, s3)
	deployBackedUp(t, n)
	deployed(t, cli(t, n, "recovery-key", key))
	add := []string{"backup", "remote", "add", "s3", bucket.URL.String()}
	bucket.Set(remotetest.WrongLogin())
	says(t, cliWithEnv(t, n, s3.Env, add...), 1, "wrong login")
	bucket.Set(remotetest.Unavailable().Every(5))
	deployed(t, cliWithEnv(t, n, s3.Env, add...))
	deployed(t, cli(t, n, "backup", "run"))

	bucket.Set(remotetest.WrongLogin())
	says(t, cli(t, n, "backup", "run"), 1, "wrong login")
	awaitRemoteProblem(t, n, "backup_failing", "wrong login", "isonomia backup remote set s3 --login")
	bucket.Set(remotetest.Paged(3))
	deployed(t, cliWithEnv(t, n, s3.Env, "backup", "remote", "set", "s3", "--login"))
	awaitRemoteProblem(t, n)

	data := writeNotes(t, n)
	bucket.Set(remotetest.Full())
	says(t, cli(t, n, "backup", "run"), 1, "the remote is full")
	awaitRemoteProblem(t, n, "backup_failing", "the remote is full")
	says(t, cli(t, n, "backup", "status"), 0, "the remote is full")
	bucket.Set(nil)
	awaitRemoteProblem(t, n) // unasked
	wantNotes(t, n, s3, bucket.URL.String(), key, data)

	// The bucket stalls for the rest of the test, and delays nothing.
	bucket.Set(remotetest.Stall())
	deployed(t, cli(t, n, "backup", "remote", "add", "far", "file://"+dataDir+"/far"))
	deployed(t, cli(t, n, "check", "--restore")) // a later verification would start a backup, which repairs
	dir := filepath.Join(n.DataDir(), "far")
	for _, spoil := range []func(path string, content []byte) error{
		func(path string, content []byte) error {
			content[len(content)/2] ^= 1
			return os.WriteFile(path, content, 0o600)
		},
		func(path string, _ []byte) error { return os.Remove(path) },
	} {
		deployed(t, cli(t, n, "backup", "run", "--remote", "far"))
		for path, content := range contentsBelow(t, dir) {
			if len(content) > len(data) && spoil(path, []byte(content)) != nil {
				t.Fatalf("%s cannot be changed", path)
			}
		}
		says(t, cli(t, n, "backup", "check", "--remote", "far"), 1, "the newest backup cannot be restored", "packs/")
		Await(t, "the repair", smokeTimeout, func() error { return cli(t, n, "backup", "check", "--remote", "far").Failure() })
		wantNotes(t, n, s3, "file://"+dir, key, data)
	}
	awaitOutput(t, n, "remote far: the stored backups are intact again", "events")
}

func TestBackupOutlivesItsLeader_Long(t *testing.T) {
	c := real(t, 3)
	key, s3 := filepath.Join(t.TempDir(), "key"), remotetest.MemoryS3(t)
	bucket := startBucket(t, c, s3)
	follower := func() *Node { return c.Node((slices.Index(c.Nodes(), c.WaitLeader()) + 1) % 3) }
	holder := follower()
	deployBackedUp(t, holder)
	deployed(t, cli(t, holder, "recovery-key", key))
	deployed(t, cliWithEnv(t, holder, s3.Env, "backup", "remote", "add", "s3", bucket.URL.String(), "--keep", "1ms"))
	deployed(t, cli(t, holder, "backup", "run"))
	data := writeNotes(t, holder)

	for _, step := range []struct {
		task string
		at   func(*http.Request) bool
	}{
		{"run", func(r *http.Request) bool { return r.ContentLength > int64(len(data)) }},
		{"prune --yes", func(r *http.Request) bool {
			return r.Method == http.MethodPost && r.URL.Query().Has("delete") // the records go first
		}},
	} {
		reached, ended := make(chan struct{}), make(chan Result, 1)
		tell := sync.OnceFunc(func() { close(reached) })
		bucket.Set(remotetest.Stall().When(func(*http.Request) bool { tell(); return true }).Times(1).When(step.at))
		leader, asked := c.WaitLeader(), follower()
		go func() { ended <- cli(t, asked, strings.Fields("backup "+step.task)...) }()
		select {
		case <-reached:
		case r := <-ended:
			t.Fatalf("%s was not interrupted: %+v", step.task, r)
		}
		leader.KillAgent()
		deployed(t, <-ended)
		leader.Start()
		c.AwaitSettled(smokeTimeout, 1)
		deployed(t, cli(t, asked, "backup", "check", "--read-data"))
		wantNotes(t, asked, s3, bucket.URL.String(), key, data)
		Await(t, "an expired backup", smokeTimeout, func() error { // their times are whole seconds
			if r := cli(t, asked, "backup", "list"); step.task == "run" && !strings.Contains(r.Stdout, "expired") {
				return fmt.Errorf("%+v", cli(t, asked, "backup", "run"))
			}
			return nil
		})
	}

	gone := c.Node((slices.Index(c.Nodes(), holder) + 1) % 3)
	c.AwaitVoters(3)
	deployed(t, cli(t, holder, "undeploy", "cache", "--yes")) // its only copy may be there, and it would wait
	awaitOutput(t, holder, "isonomia backup remote set s3 --login", "remove", gone.Name, "--yes")
	gone.PowerOff() // a leader that is too slow to hand over is cut off, and does not end by itself
	awaitRemoteProblem(t, holder, "remote_login_exposed")
	awaitOutput(t, holder, "future backups are encrypted with a new key", "events")
	deployed(t, cliWithEnv(t, holder, s3.Env, "backup", "remote", "set", "s3", "--login"))
	data = writeNotes(t, holder)
	deployed(t, cli(t, holder, "backup", "run"))
	awaitRemoteProblem(t, holder)
	wantNotes(t, holder, s3, bucket.URL.String(), key, data)
}
