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

func (s deviceSlot) forceDownScriptPath() string { return s.runtimeFilePath("abandon.sh") }

// Abandon takes a disk down as a power cut would, even while writes are blocked or files are open. All blocked writes fail. The caller must have sent
// SIGKILL to the processes that use the disk.
func (d Disk) Abandon(ctx context.Context) error {
	if dev, err := d.currentDeviceStatus(); err == nil && dev.primary { // force the device down before taking the lock, whose holder may be blocked on a hung disk
		if dev.disk == Diskless {
			if err := dev.setMarker(diskFailedMarker); err != nil {
				return err
			}
		}
		if err := runProgram(ctx, "sh", dev.forceDownScriptPath()); err != nil {
			return err
		}
	}
	return d.withLock(ctx, func() error {
		dev, err := d.currentDeviceStatus()
		if err != nil || !dev.primary {
			return d.takeDownLocked(ctx)
		}
		if dev.disk != Diskless { // a concurrent Promote held the lock, so force the device down again
			if err := runProgram(ctx, "sh", dev.forceDownScriptPath()); err != nil {
				return err
			}
		}
		if err := d.unmount(ctx, dev.deviceSlot, "--lazy"); err != nil {
			return err
		}
		if err := retryWhileBusy(ctx, func() error { return d.removeDevice(ctx, dev.deviceSlot) }); err == nil || ctx.Err() != nil {
			return err
		}
		return d.disownBusyDevice(dev.deviceSlot)
	})
}

// Below returns the mirrored disks under dir that have been used since the machine booted.
func Below(dir string) (disks []Disk) {
	links, _ := filepath.Glob(filepath.Join(underFakeRoot(runDir), "*"+diskSymlinkSuffix))
	for _, link := range links {
		if owner, _ := os.Readlink(filepath.Join(link, slotOwnerSymlinkName)); strings.HasPrefix(owner, filepath.Clean(dir)+"/") {
			disks = append(disks, Disk{Dir: owner, Name: strings.TrimSuffix(filepath.Base(link), diskSymlinkSuffix)})
		}
	}
	return disks
}

// Close releases all of a disk's kernel resources and ports, but keeps its files in Dir. Its users must have exited. Status.Claimed becomes false.
func (d Disk) Close(ctx context.Context) error {
	orderly, cancel := context.WithTimeout(ctx, 6*deviceBusyTimeout)
	defer cancel()
	_ = d.Demote(orderly) // if the orderly demotion fails, the forced one below loses unsynced writes
	if err := d.Abandon(ctx); err != nil {
		return err
	}
	return d.releaseDeviceSlot()
}

// disownBusyDevice detaches this disk from a DRBD device that some process still holds open. The device has no files or peer left, and fails all I/O.
func (d Disk) disownBusyDevice(s deviceSlot) error {
	errBusy := fmt.Errorf("cannot detach mirrored disk %s, because the underlying disk does not answer", d.Name)
	if err := forEachLoopDevice(d.dataImagePath(), func(int) error { return errBusy }); errors.Is(err, errBusy) {
		return err
	}
	if err := os.Remove(d.slotLinkPath()); err != nil {
		return err
	}
	return s.setMarker(deviceAbandonedMarker)
}

func removeAbandonedDevices(ctx context.Context) {
	marks, _ := filepath.Glob(filepath.Join(underFakeRoot(runDir), "*", string(deviceAbandonedMarker)))
	for _, file := range marks {
		port, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err != nil || os.Remove(file) != nil { // only the process that succeeds in removing the marker file cleans up the abandoned device
			continue
		}
		if s := deviceSlot(port); s.removeDRBDResource(ctx) == nil {
			os.RemoveAll(s.runtimeDir())
		} else {
			_ = s.setMarker(deviceAbandonedMarker) // if the marker cannot be restored, the abandoned DRBD device stays until the next boot
		}
	}
}

func hasSystemd() bool { return exists(underFakeRoot("/run/systemd/system")) }

// installShutdownHook makes systemd force a still-primary disk down at shutdown, after the agent has stopped and before anything is unmounted.
func (d Disk) installShutdownHook(ctx context.Context, s deviceSlot) error {
	quote := shellword.Quote
	script := fmt.Appendf(nil, "export PATH=%s\nmount=%s device=%s minor=%s own=%s relay=%s proc=%s\n%s",
		quote(searchPath()), quote(d.MountPoint()), quote(s.devicePath()), s.minorNumber(), s.listenAddr(), s.relayAddr(), quote(underFakeRoot(procDRBDPath)), abandonScript)
	if err := os.WriteFile(s.forceDownScriptPath(), script, 0o600); err != nil || !hasSystemd() {
		return err
	}
	if exists("/run/systemd/transient/" + shutdownHookUnitName) {
		return nil
	}
	return runProgram(ctx, "systemd-run", "--quiet", "--collect", "--no-block", "--remain-after-exit", "--unit="+shutdownHookUnitName,
		"--description=Isonomia's mirrored disks", "-pBefore=isonomia.service", "-pAfter=network.target", "-pIgnoreOnIsolate=yes",
		"-pExecStop=/bin/sh -c '"+forceDownAtShutdownCommand+"'", "true")
}

const (
	shutdownHookUnitName = "isonomia-drbd.service"
	// forceDownAtShutdownCommand forces all mirrored disks down while the machine shuts down. It does nothing if the unit is merely stopped or restarted.
	forceDownAtShutdownCommand = "systemctl is-system-running | grep -q stopping || exit 0; find " + runDir + " -name abandon.sh | xargs -P0 -I@ sh @ sync"
)
