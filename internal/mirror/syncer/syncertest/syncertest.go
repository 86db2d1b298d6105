// Package syncertest runs a real syncer process for tests, on an XFS file system in a loop-mounted file.
package syncertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/mirror/syncer"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// System is the name of the system that owns the test disk.
const System = "shop"

// Main must be called from TestMain. In a process that was started as a syncer, it runs the syncer and does not return.
func Main() {
	if len(os.Args) == 4 && os.Args[1] == syncer.Command {
		testkit.Exit(syncer.Main(os.Args[2], os.Args[3]))
	}
}

// Disk is a mounted XFS with its syncer.
type Disk struct {
	DataDir, Mount string
	t              testing.TB
}

// New mounts a new XFS file system and starts its syncer. It skips the test on a machine that cannot mount one.
func New(t testing.TB, dataDir string) *Disk {
	testkit.NeedNamespaces(t)
	d := &Disk{DataDir: dataDir, Mount: filepath.Join(t.TempDir(), "mount"), t: t}
	if err := d.run(`mkdir "$0" && truncate -s 320M "$0.img" && mkfs.xfs -q "$0.img" && mount -o loop "$0.img" "$0" && mkdir "$0/state"`); err != nil {
		testkit.Missing(t, "needs xfsprogs and a loop device: %v", err)
	}
	t.Cleanup(func() {
		_ = d.run(`fsfreeze -u "$0"`) // fails unless the file system is frozen
		d.unmount()
	})
	d.Ensure()
	return d
}

func (d *Disk) run(script string) error { return exec.Command("sh", "-c", script, d.Mount).Run() }

func (d *Disk) must(err error) {
	if d.t.Helper(); err != nil {
		d.t.Fatal(err)
	}
}

// Ensure starts the syncer if it is not running, as the agent does periodically.
func (d *Disk) Ensure() { d.must(syncer.Ensure(d.t.Context(), d.DataDir, System, d.Mount)) }

func (d *Disk) unmount() {
	d.must(syncer.Kill(d.DataDir, System))
	testkit.Await(d.t, time.Minute, "the disk is unmounted", func() string {
		if err := d.run(`umount "$0"`); err != nil {
			return err.Error()
		}
		return ""
	})
}

// Fail shuts the file system down, which loses all writes that were not synced.
func (d *Disk) Fail() { d.must(d.run(`xfs_io -x -c shutdown "$0"`)) }

// Remount unmounts the disk, and mounts a copy of its image, because another test's mount namespace may keep the old mount alive.
func (d *Disk) Remount() {
	d.unmount()
	d.must(d.run(`cp --sparse=always "$0.img" "$0.copy" && mv "$0.copy" "$0.img" && mount -o loop,nouuid "$0.img" "$0"`))
	d.Ensure()
}

// Hold blocks or unblocks writes to the disk, and waits until the syncer has noticed.
func (d *Disk) Hold(on bool) {
	d.must(d.run(map[bool]string{true: `fsfreeze -f "$0"`, false: `fsfreeze -u "$0"`}[on]))
	testkit.Await(d.t, time.Minute, "the syncer notices", func() string {
		asked := time.Now()
		if last := syncer.LastHeld(d.DataDir, System); last.IsZero() || last.After(asked) != on {
			return "writes were last held at " + last.String()
		}
		return ""
	})
}
