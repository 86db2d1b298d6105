//go:build linux

package testcluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
)

// TestRecordingsOfReleases_Long opens what each release has stored, without building that release. Archives and the remote
// are opened on empty machines, so that nothing can come from the node's own store.
//
//ci:core
func TestRecordingsOfReleases_Long(t *testing.T) {
	needsForRecordings(t)
	t.Parallel()
	for _, from := range release.All() {
		open := func(part string, check func(*recording)) {
			t.Run(string(from)+"/"+part, func(t *testing.T) {
				t.Parallel()
				check(unpackRecording(t, from))
			})
		}
		open("node", (*recording).checkNode)
		open("archives", (*recording).checkArchives)
		if !from.IsBefore(release.Third) {
			open("remote", (*recording).checkRemote)
		}
	}
}

// program returns this tree's program, with a clock that continues a minute after the recording. Otherwise the recorded
// tokens, logins and backups would expire one day, and the test would begin to fail.
func (r *recording) program() string {
	return withClock(r.t, Build(r.t), time.Until(r.Time.Add(time.Minute)))
}

func (r *recording) attachRemote(c *Cluster) {
	runHere(r.t, "cp", "-aT", r.path("remote"), siteRemoteDir(c))
}

func (r *recording) checkNode() {
	t, s := r.t, r.newCluster(2, r.program())
	n := s.c.Node(0)
	runHere(t, "cp", "-aT", r.path("data"), n.DataDir())
	if r.hasProjectAndRemote() {
		r.attachRemote(s.c)
	}
	if r.hasHostPaths() { // on any other disk than that of the recording, a restore would refuse to replace these files
		succeeded(t, os.RemoveAll(n.HostPath("/srv/photos")))
	}
	n.Start(WithJoin())
	s.holds("a b c")
	stillRecorded(t, n, r.Listings)
	if r.hasHostPaths() {
		r.checkGallery(n)
	}
	says(t, cli(t, n, "logs", "--system", system, "app"), ExitDone, "added a", "added c")
	says(t, cli(t, n, "deploy", "--yes", r.path("model")), ExitDone, "Unchanged")
	deployed(t, cli(t, n, "check", "--restore"))
	if r.hasPeopleAndSecrets() {
		says(t, r.asPerson(n, "history"), ExitDone, "version 2")
		says(t, cli(t, n, "audit"), ExitDone, "ann")
		r.appHasItsSecret(s.c)
	}
	if r.hasProjectAndRemote() {
		r.checkProject(n)
		r.continueBackups(s)
	}

	for _, service := range recordedServices {
		whenIdle(t, n, "restore", "--system", system, "--yes", service+"@1")
	}
	s.holds("a")
	deployed(t, cli(t, n, "rollback", "--system", system, "--yes", "--to", "1"))
	settledAnswers(t, s.c, 3, "1")
	s.write("d")
	s.holds("a d")

	newcomer := s.c.Node(1)
	succeeded(t, newcomer.WriteEtc("token", r.JoinToken))
	newcomer.Start(WithJoin("--join", n.Bind(), "--token-file", filepath.Join(etcDir, "token")))
	s.c.AwaitMembers(2)
}

func (r *recording) appHasItsSecret(c *Cluster) {
	r.t.Helper()
	if !strings.Contains(procFile(r.t, c, "app", "environ"), "WORD=sesame\x00") {
		r.t.Error("app has not got its secret")
	}
}

// projectHolds reads the container's variables, image, mounted file and volume.
func (r *recording) projectHolds(n *Node, post string) {
	r.t.Helper()
	p := r.project(n)
	Await(r.t, "a container", smokeTimeout, func() error { return p.cli("exec", "blog", "--", "/bin/true").Failure() })
	p.prints("blog", "echo $DB_PASSWORD $TZ; cat /mark /notes /posts/a", "open-sesame CET image notes "+post)
}

func (r *recording) checkProject(n *Node) {
	p := r.project(n)
	r.projectHolds(n, "live")
	if r.from.IsBefore(release.Seventh) {
		deployed(r.t, cli(r.t, n, "deploy", "--yes", p.dir)) // the mounted file becomes a volume
		r.projectHolds(n, "live")
	}
	says(r.t, cli(r.t, n, "deploy", "--yes", p.dir), ExitDone, "Unchanged")
	if r.hasWritableLayers() { // which a new container would lose
		p.prints("blog", "cat /own", "layer")
	}
}

func (r *recording) galleryHolds(n *Node) {
	r.t.Helper()
	p := r.gallery(n)
	Await(r.t, "a container", smokeTimeout, func() error { return p.cli("exec", "web", "--", "/bin/true").Failure() })
	p.prints("web", "cat /conf/kept /conf/changed /photos/a; stat -c %u /photos/a", "first own photo 33")
}

// checkGallery restores the host path from the release's snapshot. Only the stored listing tells which mounted file a container has changed.
func (r *recording) checkGallery(n *Node) {
	p := r.gallery(n)
	whenIdle(r.t, n, "restore", "--system", p.system, "--yes", "/srv/photos")
	r.galleryHolds(n)
	says(r.t, cli(r.t, n, "deploy", "--yes", p.dir), ExitDone, "Unchanged")
	p.write("conf/kept", "second\n")
	p.write("conf/changed", "second\n")
	refused := cli(r.t, n, "deploy", "--yes", p.dir)
	says(r.t, refused, ExitFailed, "./conf/kept", "./conf/changed (a container has changed it too)")
	if strings.Contains(refused.Stdout+refused.Stderr, "./conf/kept (") {
		r.t.Errorf("an unchanged file counts as changed: %v", refused)
	}
}

// continueBackups adds a backup to the release's remote, and then restores from the release's own.
func (r *recording) continueBackups(s stored) {
	n := s.c.Node(0)
	whenIdle(r.t, n, "backup", "run")
	whenIdle(r.t, n, "backup", "check")
	for _, service := range recordedServices {
		whenIdle(r.t, n, "restore", "--system", system, service, "--from-backup", r.Backup, "--yes")
	}
	s.holds("a b")
}

func (r *recording) checkArchives() {
	s := r.newCluster(1, Build(r.t))
	n := s.c.Node(0)
	n.Start()
	s.c.WaitLeader()
	if r.hasPeopleAndSecrets() {
		deployed(r.t, cli(r.t, n, "secret", "set", "word", "--file", r.path("facts.json")))
	}
	deployed(r.t, n.DeployDir(r.path("model")))
	for _, service := range recordedServices {
		whenIdle(r.t, n, "snapshots", "import", service, r.path("archives", service+".tar"))
		whenIdle(r.t, n, "restore", "--yes", service)
	}
	s.write("d")
	s.holds("a d")
}

func (r *recording) checkRemote() {
	s := r.newCluster(1, r.program())
	n := s.c.Node(0)
	r.attachRemote(s.c)
	n.Start()
	s.c.WaitLeader()
	if r.hasHostPaths() {
		r.allowHostPaths(n)
	}
	deployed(r.t, cli(r.t, n, "recover", "--from", siteRemote, "--recovery-key-file", r.path("recovery.key"), "--backup", r.Backup, "--yes"))
	s.holds("a b")
	r.appHasItsSecret(s.c)
	r.projectHolds(n, "saved")
	if r.hasHostPaths() {
		r.galleryHolds(n)
	}
}
