//go:build linux

package testcluster

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// mirroredNotes takes a command and the file's x-isonomia. Its image has an own volume at /data.
const mirroredNotes = `name: notes
services:
  app:
    image: ./one.tar
    stop_signal: SIGKILL
    command: %s
    healthcheck: {test: cat /files/seed /ready, interval: 1s}
    deploy: {update_config: {monitor: 1ms}}
    volumes: ["files:/files"]
    x-isonomia: {placement: {nodes: [n2, n3]}}
volumes: {files: }
x-isonomia: {%s}
`

const notesServer = `sh -c "echo > /ready; exec sleep 1d"`

// notesSite is operated through the first node.
type notesSite struct {
	volumeProject
	c *Cluster
}

func startNotesSite(t *testing.T, extension string) notesSite {
	needs(t, "/usr/*bin/runc", "/usr/*bin/mkfs.xfs")
	return deployNotes(t, real(t, 3, WithFakeDRBD()), extension)
}

func deployNotes(t *testing.T, c *Cluster, extension string) notesSite {
	c.AwaitVoters(3)
	p := notesSite{newVolumeProject(t, c.Node(0), "notes"), c}
	deployed(t, p.up(notesServer, extension))
	return p
}

func (p notesSite) up(command, extension string, args ...string) Result {
	p.write("compose.yaml", fmt.Sprintf(mirroredNotes, command, extension))
	return p.node.DeployDir(p.dir, args...)
}

// note adds a word in both volumes, after those that it expects there.
func (p notesSite) note(before, word string) {
	p.Helper()
	all := strings.TrimSpace(before + " " + word)
	p.prints("app", "for f in /data/log /files/log; do echo "+word+" >> $f; cat $f; done", all+" "+all)
}

// awaitPair waits until all is active, and the mirror in sync.
func (p notesSite) awaitPair() (primary, replica *Node) {
	p.Helper()
	Await(p.T, "a mirror in sync", smokeTimeout, func() error {
		status, err := p.node.API().Status(p.Context(), p.system, true)
		i := slices.IndexFunc(status.Replicas, func(r api.Replica) bool { return r.Status == "sync" })
		if i < 0 || slices.ContainsFunc(status.Instances, func(r Instance) bool { return r.Obsolete || r.Phase != phaseActive }) {
			return errors.Join(err, fmt.Errorf("%s %+v", phases(status), status.Replicas))
		}
		primary = p.c.NodeNamed(status.Instances[0].Node)
		replica = p.c.NodeNamed(status.Replicas[i].Node)
		return nil
	})
	return primary, replica
}

func (p notesSite) awaitNoMirror() {
	p.Helper()
	Await(p.T, "the end of the mirror", smokeTimeout, func() error {
		disks, err := p.node.API().Disks(p.Context(), "")
		if slices.ContainsFunc(disks, func(d api.NodeDisk) bool { return len(d.Mirrors) > 0 }) {
			return fmt.Errorf("%+v", disks)
		}
		return err
	})
}

func TestMirrorComesAndGoes_Long(t *testing.T) {
	p := startNotesSite(t, "")
	p.note("", "plain")
	if r := p.up("cat /missing", "mirror: true"); r.Code != ExitRolledBack {
		t.Fatalf("a conversion whose program fails: %+v", r)
	}
	p.note("plain", "back")
	deployed(t, p.up(notesServer, "mirror: true"))
	p.note("plain back", "mirrored")
	primary, _ := p.awaitPair()
	says(t, p.cli("gc", "--yes"), ExitDone, "is on the mirror now")
	says(t, cli(t, p.node, "df"), ExitDone, "MIRROR OF", "primary", "copy", "volume files")
	says(t, p.cli("snapshot", "mirror-disk"), ExitFailed, "app, volume files")

	deployed(t, p.cli("snapshot"))
	p.note("plain back mirrored", "mistake")
	deployed(t, cli(t, p.node, "drain", primary.Name, "--yes"))
	deployed(t, p.cli("restore", "--yes"))
	p.note("plain back mirrored", "restored")

	deployed(t, p.up(notesServer, ""))
	p.note("plain back mirrored restored", "")
	p.awaitNoMirror()
}

func TestMirrorLosesItsNodeInARollback_Long(t *testing.T) {
	p := startNotesSite(t, "")
	p.note("", "plain")
	deployed(t, p.up("sleep 1d", "mirror: true", "--no-wait")) // it never gets ready
	var home *Node
	Await(t, "data on the mirror", smokeTimeout, func() error {
		status, err := p.node.API().Status(t.Context(), p.system, false)
		for _, r := range status.Instances {
			if r.Service == "app" && r.Mirrored && r.Phase == api.PhaseStarting {
				home = p.c.NodeNamed(r.Node)
				return nil
			}
		}
		return errors.Join(err, errors.New(phases(status)))
	})
	home.PowerOff()
	Await(t, "the abort", smokeTimeout, func() error { return p.cli("abort", "--no-wait").Failure() })
	awaitOutput(t, p.node, `"phase": "lost"`, "status", "--system", p.system, "--json")
	home.Revive()
	p.awaitPair()
	p.note("plain", "stranded")

	deployed(t, p.up(notesServer, ""))
	p.note("plain stranded", "")
	p.awaitNoMirror()
}

// TestMirrorSavesItsReplicaFromAResetPrimary_Long: the replica has rebooted too, so it cannot take over.
func TestMirrorSavesItsReplicaFromAResetPrimary_Long(t *testing.T) {
	p := startNotesSite(t, "mirror: true, backups: {second_copy: false, take_over: never}")
	primary, replica := p.awaitPair()
	const dir = "/state/notes/mirror-disk@mirror"
	p.note("", "old")
	onNode(t, primary, fmt.Sprintf("cd %s; xfs_freeze -f mount; cp --sparse=always data.img %s/night.img; xfs_freeze -u mount", dataDir+dir, dataDir))
	p.prints("app", "echo late > /files/photo", "")
	onNode(t, primary, "sync -f "+dataDir+dir+"/mount")
	replica.PowerOff()
	primary.PowerOff()
	succeeded(t, os.Rename(primary.machine.disk+"/night.img", primary.machine.disk+dir+"/data.img"))
	primary.Revive()
	replica.Revive()
	awaitOutput(t, p.node, "before it is overwritten", "events", "--system", p.system)
	p.awaitPair()
	says(t, cli(t, p.node, "snapshots", "salvage", "--system", p.system, "volume-files@1", "photo"), 0, "brought back")
	p.prints("app", "cat /files/photo", "late")
}

// TestMirroredDataOutliveTheirDisk_Long goes on from snapshots twice: without the primary, and without the cluster.
func TestMirroredDataOutliveTheirDisk_Long(t *testing.T) {
	p := startNotesSite(t, "mirror: true, copies: 3, backups: {second_copy: false}")
	primary, replica := p.awaitPair()
	p.note("", "saved")
	key := addSiteRemote(t, p.node)
	deployed(t, cli(t, p.node, "backup", "run"))
	deployed(t, p.cli("drill", "volume-files"))

	Await(t, "the copies", smokeTimeout, func() error {
		all, err := p.node.API().Snapshots(t.Context(), p.system, "")
		if slices.ContainsFunc(all, func(x api.Snapshot) bool { return len(x.Holders) < 3 }) {
			return fmt.Errorf("%+v", all)
		}
		return err
	})
	replica.PowerOff()
	awaitOutput(t, p.node, "async", "status", "--system", p.system, "--json")
	p.prints("app", "echo late > /files/photo", "")
	deployed(t, primary.Exec(t.Context(), "sync", "-f", dataDir+"/state/notes/mirror-disk@mirror/mount"))
	primary.PowerOff()
	replica.Revive()
	awaitOutput(t, p.node, `"lost"`, "status", "--system", p.system, "--json")
	for _, service := range []string{"volume-files", "app"} {
		all, err := p.node.API().Snapshots(t.Context(), p.system, service)
		succeeded(t, err)
		newest := fmt.Sprint(service, "@", all[0].Generation)
		Await(t, "the take-over", smokeTimeout, func() error { return p.cli("restore", newest, "--take-over", "--force", "--yes").Failure() })
	}
	awaitOutput(t, p.node, "saved", "exec", "--system", p.system, "app", "--", "cat", "/files/log")
	primary.Revive()
	awaitOutput(t, p.node, "photo", "snapshots", "salvage", "--system", p.system, "volume-files")
	deployed(t, cli(t, p.node, "snapshots", "salvage", "--system", p.system, "volume-files", "photo"))
	p.prints("app", "cat /files/photo", "late")

	p.node = replaceSite(t, p.c, 1).Node(0)
	says(t, cli(t, p.node, "recover", "--from", siteRemote, "--recovery-key-file", key, "--yes"), ExitDone, "mirror is ignored, because it needs two nodes")
	p.note("saved", "recovered")
}
