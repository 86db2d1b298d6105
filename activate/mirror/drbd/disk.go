// Package drbd manages one node's copy of a mirrored disk: XFS on the kernel's DRBD 8.4, backed by two loop files. It only carries out its caller's
// decisions. DESIGN.md describes the behaviour of DRBD that it relies on.
package drbd

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// Disk is one node's copy of a mirrored disk. Every method is idempotent, is safe after a crash at any point, and returns when its context ends. The
// caller serialises all methods except Status, Usage, Hold and Abandon.
type Disk struct {
	Dir  string
	Name string // unique on the machine; only the characters [a-z0-9-]
}

var (
	// ErrDown is returned by operations that need the disk to be attached to DRBD.
	ErrDown = errors.New("the mirrored disk is down")
	// ErrHeld is returned by operations that would hang for as long as the disk blocks writes.
	ErrHeld = errors.New("the mirrored disk blocks writes until its other node is online again, or until the cluster continues without that node")
	// ErrDamaged means that the kernel refuses to mount the disk's file system.
	ErrDamaged = errors.New("the mirrored disk's file system is damaged")
)

const (
	pollInterval = 50 * time.Millisecond
	// deviceBusyTimeout is how long to wait for the last user of a mount or a device to close it, such as a process that is being killed.
	deviceBusyTimeout = 5 * time.Second
	// failedDiskDisconnectDelay gives the primary time to notice that its peer's disk has failed, before that peer disconnects.
	failedDiskDisconnectDelay = 2 * time.Second
)

var drbdAttachOptions = []string{
	fencingOn, "--on-io-error=detach",
	// A write outside the 4 MiB extents in DRBD's activity log first waits for a metadata flush. After Abandon, those extents are resynchronised.
	"--al-extents=6433", // the most extents that DRBD's default activity log can hold
	// A resynchronisation queues at most 1 MiB ahead of the application's writes, and slows to the minimum rate while the application writes.
	"--c-plan-ahead=10", "--c-fill-target=1M", "--resync-rate=10M", "--c-min-rate=32M", "--c-max-rate=200M",
}

func (d Disk) dataImagePath() string     { return filepath.Join(d.Dir, "data.img") }
func (d Disk) metadataImagePath() string { return filepath.Join(d.Dir, "meta.img") }

// MountPoint returns the directory where the primary mounts the XFS file system.
func (d Disk) MountPoint() string { return filepath.Join(d.Dir, "mount") }

// Claim reserves ports and a DRBD minor for the disk until the next boot, which makes Status.Claimed true. Call Check first.
func (d Disk) Claim() error {
	_, err := d.reserveDeviceSlot()
	return err
}

// Up attaches the disk to DRBD as a disconnected (StandAlone) secondary with fencing on. It does nothing if the disk is already up.
func (d Disk) Up(ctx context.Context) error {
	return d.withLock(ctx, func() error {
		if _, err := d.currentDeviceStatus(); !errors.Is(err, ErrDown) {
			return err
		}
		if err := Check(ctx); err != nil {
			return err
		}
		if err := d.takeDownLocked(ctx); err != nil { // taking the disk down first removes what a crash may have left
			return err
		}
		s, err := d.reserveDeviceSlot()
		if err != nil {
			return err
		}
		if err := s.writeDrbdadmConfig(); err != nil {
			return err
		}
		if err := d.installShutdownHook(ctx, s); err != nil {
			return err
		}
		return d.attachBackingFiles(ctx, s)
	})
}

func (d Disk) attachBackingFiles(ctx context.Context, s deviceSlot) error {
	data, err := createLoopDevice(d.dataImagePath())
	if err != nil {
		return err
	}
	defer data.Close()
	meta, err := createLoopDevice(d.metadataImagePath())
	if err != nil {
		return err
	}
	defer meta.Close()
	if err := s.runDrbdmeta(ctx, meta, "apply-al"); err != nil {
		return err
	}
	if err := s.setMarker(resourceCreatedMarker); err != nil {
		return err
	}
	if err := runDrbdsetup(ctx, "new-resource", s.resourceName()); err != nil {
		return err
	}
	if err := runDrbdsetup(ctx, "new-minor", s.resourceName(), s.minorNumber(), "0"); err != nil {
		return err
	}
	args := append([]string{"attach", s.minorNumber(), data.Name(), meta.Name(), "flexible"}, drbdAttachOptions...)
	return runProgramWithFiles(ctx, []*os.File{data, meta}, "drbdsetup", args...)
}

// Ends returns the loopback addresses at which DRBD listens and dials its peer. They may differ after the next Up.
func (d Disk) Ends() (own, relay netip.AddrPort, err error) {
	s, err := d.findDeviceSlot()
	if err != nil {
		return own, relay, err
	}
	return s.listenAddr(), s.relayAddr(), nil
}

// Connect makes a StandAlone disk connect to its peer, and reconnect after later losses. The side that follows discards its differing data; the other
// must be primary. DRBD returns to StandAlone if the follower is too small, or has unrelated data.
func (d Disk) Connect(ctx context.Context, secret string, follows bool) error {
	return d.withLock(ctx, func() error {
		dev, err := d.currentDeviceStatus()
		if err != nil || dev.link != StandAlone {
			return err
		}
		if err := dev.writeDrbdadmConfig(); err != nil {
			return err
		}
		return dev.connectToPeer(ctx, secret, follows)
	})
}

// Disconnect breaks the DRBD connection by force. Neither side becomes Outdated, and a primary with fencing on blocks its writes.
func (d Disk) Disconnect(ctx context.Context) error {
	dev, err := d.currentDeviceStatus()
	if err != nil {
		return ignoreErrDown(err)
	}
	return dev.disconnect(ctx)
}

func (dev deviceStatus) disconnect(ctx context.Context) error {
	if dev.link == StandAlone {
		return nil
	}
	err := runDrbdsetup(ctx, "disconnect", dev.listenAddr().String(), dev.relayAddr().String(), "--force")
	if now, readErr := dev.readDeviceStatus(); errors.Is(readErr, ErrDown) || readErr == nil && now.link == StandAlone {
		return nil // DRBD may have disconnected by itself meanwhile
	}
	return err
}

// Promote makes the disk DRBD primary, mounts it, and applies the last Hold setting. It disconnects first, unless the peer is a connected secondary.
func (d Disk) Promote(ctx context.Context) error {
	return d.withLock(ctx, func() error {
		dev, err := d.currentDeviceStatus()
		if err != nil {
			return err
		}
		if dev.isMounted() {
			return nil
		}
		if !dev.disk.hasCompleteData() {
			return fmt.Errorf("promote %s: this node's copy has the DRBD disk state %s", d.Name, dev.disk)
		}
		if err := dev.disableFencing(ctx); err != nil { // mounting writes to the disk, so writes must not be blocked
			return err
		}
		if err := dev.becomePrimary(ctx); err != nil {
			return err
		}
		if err := d.mount(dev.deviceSlot); err != nil {
			return err
		}
		if err := d.enforceWaitForPeerSetting(ctx); err != nil {
			return err
		}
		return dev.setMarker(mountedMarker)
	})
}

func (dev deviceStatus) becomePrimary(ctx context.Context) error {
	if dev.primary {
		return dev.resumeIO(ctx)
	}
	if !dev.peerSecondary {
		if err := dev.disconnect(ctx); err != nil {
			return err
		}
	}
	if dev.disk == Outdated { // force only an outdated disk, because --force makes DRBD forget the data generation that the peer has
		return runDrbdsetup(ctx, "primary", dev.minorNumber(), "--force")
	}
	return runDrbdsetup(ctx, "primary", dev.minorNumber())
}

// Demote unmounts the disk and makes it secondary, keeping the connection. It fails while a file is open or writes are blocked.
func (d Disk) Demote(ctx context.Context) error {
	dev, err := d.currentDeviceStatus()
	if err != nil || !dev.primary {
		return ignoreErrDown(err)
	}
	d.lockForDisk().unmounting.Store(true)
	defer d.lockForDisk().unmounting.Store(false)
	err = d.withLock(ctx, func() error {
		if dev.areWritesBlocked() {
			return ErrHeld
		}
		return nil
	})
	if err != nil {
		return err
	}
	// Unmount without the lock: if the peer is lost now, the unmount hangs until a call of Hold releases the writes.
	if err := d.unmountEvictingUsers(ctx, dev.deviceSlot); err != nil {
		return err
	}
	return retryWhileBusy(ctx, func() error { return runDrbdsetup(ctx, "secondary", dev.minorNumber()) })
}

// Down disconnects a secondary by force, and removes its DRBD device. If its disk has failed, Status.Claimed becomes false.
func (d Disk) Down(ctx context.Context) error {
	return d.withLock(ctx, func() error { return d.takeDownLocked(ctx) })
}

func (d Disk) takeDownLocked(ctx context.Context) error {
	removeAbandonedDevices(ctx)
	if err := d.unmountAfterRead(ctx); err != nil {
		return err
	}
	s, err := d.findDeviceSlot()
	if err != nil {
		return ignoreErrDown(err)
	}
	dev, err := s.readDeviceStatus()
	switch {
	case errors.Is(err, ErrDown):
		return d.removeDevice(ctx, s)
	case err != nil:
		return err
	case dev.primary:
		return fmt.Errorf("take %s down: the DRBD device is still primary", d.Name)
	case dev.disk == Diskless && dev.link == Connected:
		wait.For(ctx, failedDiskDisconnectDelay)
	}
	if dev.disk == Diskless {
		if err := s.setMarker(diskFailedMarker); err != nil {
			return err
		}
	}
	if err := dev.disconnect(ctx); err != nil {
		return err
	}
	return d.removeDevice(ctx, s)
}

// removeDevice removes the DRBD device. If the disk has failed, it also releases the disk's reserved ports and DRBD minor.
func (d Disk) removeDevice(ctx context.Context, s deviceSlot) error {
	if err := s.removeDRBDResource(ctx); err != nil || !s.hasMarker(diskFailedMarker) {
		return err
	}
	return d.releaseDeviceSlot()
}

func ignoreErrDown(err error) error {
	if errors.Is(err, ErrDown) {
		return nil
	}
	return err
}

func retryWhileBusy(ctx context.Context, step func() error) (err error) {
	wait.Retry(ctx, deviceBusyTimeout, 4*pollInterval, func() bool {
		err = step()
		return err == nil
	})
	return err
}
