package drbd

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
)

//go:embed abandon.sh
var abandonScript string

func (s slot) script() string { return s.file("abandon.sh") }

// Abandon takes a disk down as a power cut would, also while writes are held or a file is open. No held write succeeds.
// The caller has sent SIGKILL to the disk's users.
func (d Disk) Abandon(ctx context.Context) error {
	if dev, err := d.device(); err == nil && dev.primary { // out of turn, for that may be waiting for a hung disk
		if dev.disk == Diskless {
			if err := dev.set(markFailed); err != nil {
				return err
			}
		}
		if err := run(ctx, "sh", dev.script()); err != nil {
			return err
		}
	}
	return d.locked(ctx, func() error {
		dev, err := d.device()
		if err != nil || !dev.primary {
			return d.down(ctx)
		}
		if dev.disk != Diskless { // a Promote had the turn
			if err := run(ctx, "sh", dev.script()); err != nil {
				return err
			}
		}
		if err := d.unmount(ctx, dev.slot, "--lazy"); err != nil {
			return err
		}
		if err := persist(ctx, func() error { return d.removeDevice(ctx, dev.slot) }); err == nil || ctx.Err() != nil {
			return err
		}
		return d.leaveSlot(dev.slot)
	})
}

// Below returns the disks in a directory that have been used since the machine booted.
func Below(dir string) (disks []Disk) {
	links, _ := filepath.Glob(filepath.Join(rooted(runDir), "*"+linkSuffix))
	for _, link := range links {
		if owner, _ := os.Readlink(filepath.Join(link, ownerLink)); strings.HasPrefix(owner, filepath.Clean(dir)+"/") {
			disks = append(disks, Disk{Dir: owner, Name: strings.TrimSuffix(filepath.Base(link), linkSuffix)})
		}
	}
	return disks
}

// Close leaves nothing of a disk but Dir, whatever its state. Its users have ended. The copy is not Claimed afterwards.
func (d Disk) Close(ctx context.Context) error {
	orderly, cancel := context.WithTimeout(ctx, 6*closePatience)
	defer cancel()
	_ = d.Demote(orderly) // if it fails, what was not synced is lost
	if err := d.Abandon(ctx); err != nil {
		return err
	}
	return d.releaseSlot()
}

// leaveSlot parts from a device that somebody keeps open. It has neither files nor a peer, and fails all I/O.
func (d Disk) leaveSlot(s slot) error {
	errBusy := fmt.Errorf("cannot detach mirrored disk %s, because the underlying disk does not answer", d.Name)
	if err := eachLoop(d.dataFile(), func(int) error { return errBusy }); errors.Is(err, errBusy) {
		return err
	}
	if err := os.Remove(d.link()); err != nil {
		return err
	}
	return s.set(markAbandoned)
}

// reapAbandoned removes the abandoned devices that have been closed since.
func reapAbandoned(ctx context.Context) {
	marks, _ := filepath.Glob(filepath.Join(rooted(runDir), "*", string(markAbandoned)))
	for _, file := range marks {
		port, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err != nil || os.Remove(file) != nil { // whoever removes the mark has the slot
			continue
		}
		if s := slot(port); s.remove(ctx) == nil {
			os.RemoveAll(s.dir())
		} else {
			_ = s.set(markAbandoned) // otherwise it stays until the next boot
		}
	}
}

func hasSystemd() bool { return exists(rooted("/run/systemd/system")) }

// guardShutdown has systemd abandon a disk that is still primary when the machine shuts down: after the agent has had its
// chance, and before anything is unmounted.
func (d Disk) guardShutdown(ctx context.Context, s slot) error {
	quote := shellword.Quote
	script := fmt.Appendf(nil, "export PATH=%s\nmount=%s device=%s minor=%s own=%s relay=%s proc=%s\n%s",
		quote(searchPath()), quote(d.MountPoint()), quote(s.path()), s.minor(), s.own(), s.relay(), quote(rooted(procFile)), abandonScript)
	if err := os.WriteFile(s.script(), script, 0o600); err != nil || !hasSystemd() {
		return err
	}
	if exists("/run/systemd/transient/" + shutdownUnit) {
		return nil
	}
	return run(ctx, "systemd-run", "--quiet", "--collect", "--no-block", "--remain-after-exit", "--unit="+shutdownUnit,
		"--description=Isonomia's mirrored disks", "-pBefore=isonomia.service", "-pAfter=network.target", "-pIgnoreOnIsolate=yes",
		"-pExecStop=/bin/sh -c '"+onShutdown+"'", "true")
}

const (
	shutdownUnit = "isonomia-drbd.service"
	// onShutdown does nothing when somebody merely stops or restarts the unit.
	onShutdown = "systemctl is-system-running | grep -q stopping || exit 0; find " + runDir + " -name abandon.sh | xargs -P0 -I@ sh @ sync"
)
