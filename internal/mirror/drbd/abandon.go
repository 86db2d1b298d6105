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

func (s slot) abandonScriptPath() string { return s.file("abandon.sh") }

// Abandon takes a disk down as a power cut would, even while writes are blocked or files are open. All blocked writes fail. The caller must have sent
// SIGKILL to the processes that use the disk.
func (d Disk) Abandon(ctx context.Context) error {
	if dev, err := d.device(); err == nil && dev.primary { // before taking the lock, whose holder may be blocked on a hung disk
		if dev.disk == Diskless {
			if err := dev.setMarker(markFailed); err != nil {
				return err
			}
		}
		if err := runProgram(ctx, "sh", dev.abandonScriptPath()); err != nil {
			return err
		}
	}
	return d.withLock(ctx, func() error {
		dev, err := d.device()
		if err != nil || !dev.primary {
			return d.downLocked(ctx)
		}
		if dev.disk != Diskless { // a concurrent Promote held the lock, so run the script again
			if err := runProgram(ctx, "sh", dev.abandonScriptPath()); err != nil {
				return err
			}
		}
		if err := d.unmount(ctx, dev.slot, "--lazy"); err != nil {
			return err
		}
		if err := retryWhileBusy(ctx, func() error { return d.removeDevice(ctx, dev.slot) }); err == nil || ctx.Err() != nil {
			return err
		}
		return d.orphanDevice(dev.slot)
	})
}

// Below returns the mirrored disks under dir that have been used since the machine booted.
func Below(dir string) (disks []Disk) {
	links, _ := filepath.Glob(filepath.Join(underFakeRoot(runDir), "*"+linkSuffix))
	for _, link := range links {
		if owner, _ := os.Readlink(filepath.Join(link, ownerLink)); strings.HasPrefix(owner, filepath.Clean(dir)+"/") {
			disks = append(disks, Disk{Dir: owner, Name: strings.TrimSuffix(filepath.Base(link), linkSuffix)})
		}
	}
	return disks
}

// Close releases everything of a disk except its files in Dir, whatever its state. Its users must have exited. Afterwards it is not Claimed.
func (d Disk) Close(ctx context.Context) error {
	orderly, cancel := context.WithTimeout(ctx, 6*lastUserTimeout)
	defer cancel()
	_ = d.Demote(orderly) // if this fails, unsynced writes are lost
	if err := d.Abandon(ctx); err != nil {
		return err
	}
	return d.releaseSlot()
}

// orphanDevice gives up a DRBD device that some process still holds open. The device has no files or peer left, and fails all I/O.
func (d Disk) orphanDevice(s slot) error {
	errBusy := fmt.Errorf("cannot detach mirrored disk %s, because the underlying disk does not answer", d.Name)
	if err := forEachLoopDevice(d.dataFile(), func(int) error { return errBusy }); errors.Is(err, errBusy) {
		return err
	}
	if err := os.Remove(d.slotLinkPath()); err != nil {
		return err
	}
	return s.setMarker(markAbandoned)
}

func reapAbandoned(ctx context.Context) {
	marks, _ := filepath.Glob(filepath.Join(underFakeRoot(runDir), "*", string(markAbandoned)))
	for _, file := range marks {
		port, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err != nil || os.Remove(file) != nil { // the process that removes the marker file gets to clean up the slot
			continue
		}
		if s := slot(port); s.remove(ctx) == nil {
			os.RemoveAll(s.dir())
		} else {
			_ = s.setMarker(markAbandoned) // if this fails, the device stays until the next boot
		}
	}
}

func hasSystemd() bool { return exists(underFakeRoot("/run/systemd/system")) }

// installShutdownHook has systemd abandon a disk that is still primary at shutdown, after the agent has stopped and before anything is unmounted.
func (d Disk) installShutdownHook(ctx context.Context, s slot) error {
	quote := shellword.Quote
	script := fmt.Appendf(nil, "export PATH=%s\nmount=%s device=%s minor=%s own=%s relay=%s proc=%s\n%s",
		quote(searchPath()), quote(d.MountPoint()), quote(s.devicePath()), s.minor(), s.listenAddr(), s.relayAddr(), quote(underFakeRoot(procFile)), abandonScript)
	if err := os.WriteFile(s.abandonScriptPath(), script, 0o600); err != nil || !hasSystemd() {
		return err
	}
	if exists("/run/systemd/transient/" + shutdownUnit) {
		return nil
	}
	return runProgram(ctx, "systemd-run", "--quiet", "--collect", "--no-block", "--remain-after-exit", "--unit="+shutdownUnit,
		"--description=Isonomia's mirrored disks", "-pBefore=isonomia.service", "-pAfter=network.target", "-pIgnoreOnIsolate=yes",
		"-pExecStop=/bin/sh -c '"+shutdownCommand+"'", "true")
}

const (
	shutdownUnit = "isonomia-drbd.service"
	// shutdownCommand abandons all mirrored disks during a shutdown. It does nothing if the unit is merely stopped or restarted.
	shutdownCommand = "systemctl is-system-running | grep -q stopping || exit 0; find " + runDir + " -name abandon.sh | xargs -P0 -I@ sh @ sync"
)
