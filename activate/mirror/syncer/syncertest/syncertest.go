// Package syncertest runs a real syncer process for tests, on an XFS file system in a loop-mounted file.
package syncertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/syncer"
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
	if err := d.runShellScript(`mkdir "$0" && truncate -s 320M "$0.img" && mkfs.xfs -q "$0.img" && mount -o loop "$0.img" "$0" && mkdir "$0/state"`); err != nil {
		testkit.Missing(t, "needs xfsprogs and a loop device: %v", err)
	}
	t.Cleanup(func() {
		_ = d.runShellScript(`fsfreeze -u "$0"`) // thawing fails harmlessly if the file system is not frozen
		d.unmount()
	})
	d.Ensure()
	return d
}

func (d *Disk) runShellScript(script string) error {
	return exec.Command("sh", "-c", script, d.Mount).Run()
}

func (d *Disk) failTestOnError(err error) {
	if d.t.Helper(); err != nil {
		d.t.Fatal(err)
	}
}

// Ensure starts the syncer if it is not running, as the agent does periodically.
func (d *Disk) Ensure() { d.failTestOnError(syncer.Ensure(d.t.Context(), d.DataDir, System, d.Mount)) }

func (d *Disk) unmount() {
	d.failTestOnError(syncer.Kill(d.DataDir, System))
	testkit.Await(d.t, time.Minute, "the disk is unmounted", func() string {
		if err := d.runShellScript(`umount "$0"`); err != nil {
			return err.Error()
		}
		return ""
	})
}

// Fail shuts the file system down, which loses all writes that were not synced.
func (d *Disk) Fail() { d.failTestOnError(d.runShellScript(`xfs_io -x -c shutdown "$0"`)) }

// Remount unmounts the disk, and mounts a copy of its image, because another test's mount namespace may keep the old mount alive.
func (d *Disk) Remount() {
	d.unmount()
	d.failTestOnError(d.runShellScript(`cp --sparse=always "$0.img" "$0.copy" && mv "$0.copy" "$0.img" && mount -o loop,nouuid "$0.img" "$0"`))
	d.Ensure()
}

// Hold blocks or unblocks writes to the disk, and waits until the syncer has noticed.
func (d *Disk) Hold(on bool) {
	d.failTestOnError(d.runShellScript(map[bool]string{true: `fsfreeze -f "$0"`, false: `fsfreeze -u "$0"`}[on]))
	testkit.Await(d.t, time.Minute, "the syncer notices", func() string {
		asked := time.Now()
		if last := syncer.LastHeld(d.DataDir, System); last.IsZero() || last.After(asked) != on {
			return "writes were last held at " + last.String()
		}
		return ""
	})
}
