//go:build linux

package testcluster

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A recording is all that one node of a release and its owner have stored. Its archive in testdata/releases has:
//
//	facts.json     see recordedFacts
//	data/          the node's data directory, as a power cut left it
//	model/         the files of the system default
//	archives/      an exported snapshot of each service with data
//	config/        a person's login and contexts (since the second release)
//	shop/          a Compose project (since the third, as the next two)
//	remote/        the backups
//	recovery.key
//	gallery/       a Compose project that mounts a directory of its own and a host path (since the seventh)
//
// The first snapshots and the archives hold the word "a", the backup "a b", and the data directory "a b c".
// The keys were made for the recording, and protect nothing else.
type recording struct {
	t    *testing.T
	from release.Release
	dir  string // where it is unpacked
	recordedFacts
}

// recordedFacts are what the release itself said at the end.
type recordedFacts struct {
	Time      time.Time
	Listings  listings
	JoinToken string
	Backup    string `json:",omitempty"` // its id
}

func recordingFile(r release.Release) string {
	return filepath.Join("testdata", "releases", string(r)+".tar.gz")
}

func (r *recording) path(names ...string) string {
	return filepath.Join(r.dir, filepath.Join(names...))
}

func (r *recording) hasPeopleAndSecrets() bool { return !r.from.IsBefore(release.Second) }
func (r *recording) hasProjectAndRemote() bool { return !r.from.IsBefore(release.Third) }
func (r *recording) hasWritableLayers() bool   { return !r.from.IsBefore(release.Sixth) }
func (r *recording) hasHostPaths() bool        { return !r.from.IsBefore(release.Seventh) }

// recordedModel has the types whose data do not depend on the machine's version of a server. Its program is not in a package,
// which keeps the recordings small.
const recordedModel = `
service "lite" {
  type    = "sqlite-database"
  package = "./schema"
}
service "repo" { type = "git-repository" }
service "files" {
  type     = "fileset"
  package  = "./schema"
  settings = { stateDirs = "uploads" }
}
service "app" {
  type       = "process"
  package    = "./app"
  depends_on = ["lite", "repo", "files"]
  state { managed = true }
  %[2]s
  port "http" {}
  run {
    command = ["` + binDir + `/lineservice"]
    env = {
      HOST = self.host, PORT = self.port.http, VERSION = "%[1]s", ADD = ". ./add", LIST = ". ./list"
      LITE = dep.lite.path, GIT_DIR = dep.repo.path, FILES = dep.files.path
      %[3]s
    }
  }
}
`

const (
	recordedAdd = `sqlite3 "$LITE" "INSERT INTO line VALUES ('$LINE')"
git branch $LINE $(git -c user.name=app -c user.email=app@example.org commit-tree -m $LINE $(git mktree </dev/null))
echo $LINE >>"$FILES/uploads/lines"
echo $LINE >>"$STATE_DIRECTORY/lines"
echo "added $LINE" >&2
`
	recordedList = `echo lite $(sqlite3 "$LITE" "SELECT word FROM line ORDER BY word")
echo repo $(git log --all --format=%s | sort)
echo files $(cat "$FILES/uploads/lines")
echo app $(cat "$STATE_DIRECTORY/lines")
`
)

var recordedServices = []string{"lite", "repo", "files", "app"}

// The image of the recorded project has only a script: its container mounts the machine's /usr.
const (
	recordedImage = `cd "$0"; mkdir -p parts/files/usr; cd parts; echo image >files/mark
for dir in bin lib lib64; do ln -s usr/$dir files/$dir; done
printf '#!/bin/sh\nexec /bin/sleep 100000000\n' >files/start; chmod 755 files/start
tar -C files --numeric-owner -cf layer.tar .
echo '{"config": {"Cmd": ["/start"]}}' >config.json
echo '[{"Config": "config.json", "Layers": ["layer.tar"]}]' >manifest.json
tar -cf ../image.tar config.json manifest.json layer.tar; cd ..; rm -r parts`

	recordedProject = `name: shop
services:
  blog:
    image: ./image.tar
    stop_signal: SIGKILL
    environment: {DB_PASSWORD: "${DB_PASSWORD}", TZ: CET}
    volumes: ["/usr:/usr:ro", "posts:/posts", "./notes.txt:/notes:ro"]
    deploy: {update_config: {monitor: 1ms}}
volumes: {posts: {}}
`

	recordedGallery = `name: gallery
services:
  web:
    image: ./image.tar
    stop_signal: SIGKILL
    volumes: ["/usr:/usr:ro", "./conf:/conf", "/srv/photos:/photos"]
    deploy: {update_config: {monitor: 1ms}}
`
)

// newCluster returns machines that can run what the recording has deployed. No agent runs yet.
func (r *recording) newCluster(nodes int, program string) stored {
	options := []Option{WithAgent(program)}
	if r.hasProjectAndRemote() {
		options = append(options, WithAgentArgs("--allow-root", "--allow-path", "/usr"))
	}
	if r.hasHostPaths() { // without the agent's flag, so that only a stored permission allows them
		options = append(options, func(c *config) { c.hostPaths = true })
	}
	c := New(r.t, nodes, options...)
	c.AddProgram(LineService(r.t), "lineservice")
	return stored{r.t, c, r.from, recordedServices}
}

func (r *recording) project(n *Node) volumeProject {
	return volumeProject{r.t, n, r.path("shop"), "shop"}
}

func (r *recording) gallery(n *Node) volumeProject {
	return volumeProject{r.t, n, r.path("gallery"), "gallery"}
}

func (r *recording) allowHostPaths(n *Node) {
	deployed(r.t, n.CLI(r.t.Context(), "node", "allow", "--allow-owners", hostPathsDir))
}

// asPerson runs a command with the recorded login, and without access to the node's socket.
func (r *recording) asPerson(n *Node, args ...string) Result {
	env := []string{"XDG_CONFIG_HOME=" + r.path("config"), "ISONOMIA_NODE=" + r.path("config", "isonomia")}
	return n.machine.run(r.t.Context(), []space{spaceNet}, n.program, args, env)
}

// TestRecordReleases records each release that has no recording yet. Recordings are never made again: they stand for what people have on their disks.
func TestRecordReleases(t *testing.T) {
	if os.Getenv("ISONOMIA_RECORD_RELEASES") == "" {
		t.Skip("set ISONOMIA_RECORD_RELEASES=1 to record a new release")
	}
	needsForRecordings(t)
	for _, from := range release.All() {
		if _, err := os.Stat(recordingFile(from)); err != nil {
			t.Run(string(from), func(t *testing.T) { (&recording{t: t, from: from, dir: t.TempDir()}).record() })
		}
	}
}

func needsForRecordings(t *testing.T) {
	t.Helper()
	Require(t)
	needs(t, "/usr/bin/git", "/usr/bin/sqlite3", "/usr/*bin/runc")
}

func (r *recording) record() {
	t, s := r.t, r.newCluster(1, r.from.Program(r.t))
	n := s.c.Node(0)
	n.Start()
	s.c.WaitLeader()
	var lists []string
	if r.hasPeopleAndSecrets() {
		r.storeLoginAndSecret(n)
		lists = append(lists, "people list", "secret list")
	}

	r.deployModel(n, "1")
	s.write("a")
	succeeded(t, os.Mkdir(r.path("archives"), 0o755))
	for _, service := range recordedServices {
		whenIdle(t, n, "snapshot", service)
		whenIdle(t, n, "snapshots", "export", service, "-o", r.path("archives", service+".tar"))
	}
	s.write("b")
	r.deployModel(n, "2")
	if r.hasHostPaths() {
		r.storeGallery(n)
	}
	if r.hasProjectAndRemote() {
		r.storeProjectAndBackup(n)
		deployed(t, cli(t, n, "api-token", "create", "robot"))
		lists = append(lists, "api-token list")
	}
	s.write("c")
	s.holds("a b c")
	awaitOutput(t, n, "added c", "logs", "--system", system, "app")

	token, err := n.CreateToken()
	succeeded(t, err)
	r.JoinToken, r.Listings = token, records(t, n, lists...)
	awaitJournals(t, s.c)
	n.PowerOff()
	r.Time = time.Now().UTC()
	r.pack(s.c)
}

func (r *recording) deployModel(n *Node, version string) {
	update, secret := "", ""
	if r.hasPeopleAndSecrets() {
		update, secret = `update { steady = "0s" }`, "WORD = secret.word"
	}
	files := writeModel(r.t, map[string]string{"app/add": recordedAdd, "app/list": recordedList, "schema/1.sql": "CREATE TABLE line (word text);",
		"services.hcl": fmt.Sprintf(recordedModel, version, update, secret)}, nil)
	runHere(r.t, "cp", "-aT", files, r.path("model"))
	deployed(r.t, n.DeployDir(r.path("model"), "--why", "version "+version))
}

func (r *recording) storeLoginAndSecret(n *Node) {
	var invited api.TokenCreated
	succeeded(r.t, n.Query(r.t.Context(), &invited, "people", "invite", "ann", "--role", "deployer"))
	files := writeModel(r.t, map[string]string{"invitation": invited.Token, "word": "sesame"}, nil)
	deployed(r.t, r.asPerson(n, "login", "ann@"+n.Bind(), "--token-file", filepath.Join(files, "invitation")))
	deployed(r.t, cli(r.t, n, "secret", "set", "word", "--file", filepath.Join(files, "word")))
}

func (r *recording) storeGallery(n *Node) {
	p := r.gallery(n)
	succeeded(r.t, os.MkdirAll(filepath.Join(p.dir, "conf"), 0o755), os.Mkdir(n.HostPath("/srv/photos"), 0o755))
	makeImage(r.t, recordedImage, p.dir)
	p.write("conf/kept", "first\n")
	p.write("conf/changed", "first\n")
	p.write("compose.yaml", recordedGallery)
	r.allowHostPaths(n)
	deployed(r.t, n.DeployDir(p.dir))
	p.prints("web", "echo own >/conf/changed; echo photo >/photos/a; chown 33 /photos/a", "")
}

func (r *recording) storeProjectAndBackup(n *Node) {
	p := r.project(n)
	succeeded(r.t, os.Mkdir(p.dir, 0o755))
	makeImage(r.t, recordedImage, p.dir)
	p.write("notes.txt", "notes\n")
	p.write(".env", "DB_PASSWORD=open-sesame\n")
	p.write("compose.yaml", recordedProject)
	deployed(r.t, n.DeployDir(p.dir))
	p.prints("blog", "echo saved >/posts/a", "")

	runHere(r.t, "cp", addSiteRemote(r.t, n), r.path("recovery.key"))
	whenIdle(r.t, n, "backup", "run")
	backups, err := n.API().Backups(r.t.Context(), "vault")
	if err != nil || len(backups) == 0 {
		r.t.Fatalf("no backups: %v", err)
	}
	r.Backup = backups[0].ID
	p.prints("blog", "echo live >/posts/a", "")
	if r.hasWritableLayers() {
		p.prints("blog", "echo layer >/own", "")
	}
}

// tarFlags keep what a container's files need: owners, holes, and the attributes of overlayfs.
var tarFlags = strings.Fields("--numeric-owner --sparse --acls --xattrs --xattrs-include=*")

func (r *recording) pack(c *Cluster) {
	runHere(r.t, "cp", "-aT", c.Node(0).DataDir(), r.path("data"))
	if r.hasProjectAndRemote() {
		runHere(r.t, "cp", "-aT", siteRemoteDir(c), r.path("remote"))
	}
	facts, err := json.MarshalIndent(r.recordedFacts, "", "\t")
	succeeded(r.t, err, os.WriteFile(r.path("facts.json"), facts, 0o644), os.MkdirAll(filepath.Dir(recordingFile(r.from)), 0o755))
	runHere(r.t, "tar", append([]string{"-C", r.dir, "--sort=name", "-I", "gzip -9n", "-cf", recordingFile(r.from)}, append(tarFlags, ".")...)...)
}

func unpackRecording(t *testing.T, from release.Release) *recording {
	t.Helper()
	if _, err := os.Stat(recordingFile(from)); err != nil {
		t.Fatalf("run TestRecordReleases with ISONOMIA_RECORD_RELEASES=1: %v", err)
	}
	r := &recording{t: t, from: from, dir: t.TempDir()}
	runHere(t, "tar", append([]string{"-C", r.dir, "-xzf", recordingFile(from)}, tarFlags...)...)
	facts, err := os.ReadFile(r.path("facts.json"))
	succeeded(t, err, json.Unmarshal(facts, &r.recordedFacts))
	return r
}
