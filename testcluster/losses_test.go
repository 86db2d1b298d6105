//go:build linux

package testcluster

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

const albumModel = `
service "album" {
  type = "process"
  run { command = ["sleep", "1000000"] }
  state { copies = %d }
}
distribution {
  pin = { album = [%s] }
}`

// albumSite has files on its second or third node, and is operated through the first.
type albumSite struct {
	t    *testing.T
	c    *Cluster
	home *Node
}

func startAlbum(t *testing.T, copies int) albumSite {
	t.Helper()
	c := real(t, 3)
	c.AwaitVoters(3)
	for _, pins := range []string{`"n2"`, `"n2", "n3"`} {
		deployed(t, c.Node(0).DeployDir(writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(albumModel, copies, pins)}, nil)))
	}
	return albumSite{t, c, c.Node(0)}
}

func (a albumSite) shell(line string) Result {
	return cli(a.t, a.home, "exec", "album", "--", "sh", "-ec", `cd "$STATE_DIRECTORY"; `+line)
}

func (a albumSite) insist(args ...string) (r Result) {
	a.t.Helper()
	Await(a.t, strings.Join(args, " "), smokeTimeout, func() error {
		r = cli(a.t, a.home, args...)
		return r.Failure()
	})
	return r
}

func (a albumSite) takeOverFrom(old *Node) {
	a.t.Helper()
	a.insist("restore", "album", "--take-over", "--force", "--yes")
	awaitElsewhere(a.t, a.home, "album", old)
}

func (a albumSite) lacksProblem(code string) {
	a.t.Helper()
	if hasProblem(a.home, code) == nil {
		a.t.Errorf("there is a problem %s", code)
	}
}

// TestLostWritesAreToldAndFetched_Long takes a service over after a shutdown, which loses nothing, and after a power cut.
//
//ci:core
func TestLostWritesAreToldAndFetched_Long(t *testing.T) {
	a := startAlbum(t, 3)
	first := a.c.Node(1)
	deployed(t, a.shell("echo one > index; echo a > deleted"))
	first.PowerFails()
	first.PowerOff()
	a.takeOverFrom(first)
	says(t, a.shell("cat index"), 0, "one")
	a.lacksProblem("writes_lost")
	first.Revive()
	awaitOutput(t, a.home, "No take-over has left", "snapshots", "salvage", "album")

	second := a.c.Node(2)
	deployed(t, a.shell("umask 077; mkdir new; echo photo > new/a; ln new/a new/b; echo c > c; echo two > index; echo log > index-wal; sync"))
	second.PowerOff()
	a.takeOverFrom(second)
	succeeded(t, hasProblem(a.home, "writes_lost"))
	says(t, cli(t, a.home, "snapshots", "album"), 0, "old copy", "its node is down; only there")
	deployed(t, a.shell("echo three > index; rm deleted"))
	second.Revive()
	awaitOutput(t, a.home, "3 missing files", "snapshots", "salvage", "album")
	says(t, cli(t, a.home, "gc", "--strays", "--yes"), 0, "that problem is not resolved yet")
	says(t, cli(t, a.home, "snapshots", "salvage", "album", "../c"), ExitFailed, "no files to recover")
	says(t, cli(t, a.home, "snapshots", "salvage", "album", "new/"), 0, "brought back", "1 missing file")
	says(t, cli(t, a.home, "snapshots", "salvage", "album", "."), 0, "present", "has another version", "journal")
	says(t, a.shell("echo : * : $(cat new/* index)"), 0, ": c index new : photo photo three")
	deployed(t, cli(t, a.home, "snapshots", "salvage", "album", "--dismiss"))
	a.lacksProblem("writes_lost")
}

// TestRemovalNeverStartsEmpty_Long removes the node of two states, of which one has a backup.
//
//ci:core
func TestRemovalNeverStartsEmpty_Long(t *testing.T) {
	a := startAlbum(t, 1)
	dead := a.c.Node(1)
	for _, pins := range []string{`"n2"`, `"n2", "n3"`} {
		model := strings.NewReplacer("copies = 1", "offsite = false", "album", "drafts").Replace(fmt.Sprintf(albumModel, 1, pins))
		deployed(t, a.home.DeployDir(writeModel(t, map[string]string{"services.hcl": model}, nil), "--system", "bare"))
	}
	deployed(t, cli(t, a.home, "exec", "--system", "default", "album", "--", "sh", "-c", `echo one > "$STATE_DIRECTORY/index"`))
	deployed(t, cli(t, a.home, "recovery-key", filepath.Join(t.TempDir(), "key")))
	deployed(t, cli(t, a.home, "backup", "remote", "add", "far", siteRemote))
	deployed(t, cli(t, a.home, "backup", "run"))
	dead.PowerOff()
	says(t, a.insist("remove", dead.Name, "--yes"), 0, "in the backup on remote far", "waits for a restore", "live data (current)")
	says(t, a.insist("exec", "--system", "default", "album", "--", "sh", "-c", `cat "$STATE_DIRECTORY/index"`), 0, "one")
	says(t, cli(t, a.home, "restore", "--system", "default", "album", "--empty", "--yes"), ExitFailed, "whose data is lost")

	awaitOutput(t, a.home, "waits to be started: its data was lost with node "+dead.Name, "status", "--system", "bare", "--json")
	deployed(t, cli(t, a.home, "restore", "--system", "bare", "drafts", "--empty", "--yes"))
	a.insist("exec", "--system", "bare", "drafts", "--", "true")
	deployed(t, cli(t, a.home, "undeploy", "--system", "bare", "--yes")) // the invariants know one system
}
