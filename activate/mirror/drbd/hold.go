package drbd

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	fencingOn  = "--fencing=resource-and-stonith"
	fencingOff = "--fencing=dont-care"
)

// Hold sets whether writes must wait for the peer. It is cheap when nothing changes.
//
// With true, no write completes without a connected peer that has a disk. The kernel enforces that when it loses a peer that was up to date. In the
// other cases DRBD keeps writing until the next call, which freezes the XFS; a later call thaws it.
//
// With false, writes complete without the peer, now and after a later loss. If the kernel had blocked writes, the disk ends up StandAlone.
func (d Disk) Hold(ctx context.Context, hold bool) error {
	return d.withLock(ctx, func() error {
		dev, err := d.currentDeviceStatus()
		if err != nil {
			return ignoreErrDown(err)
		}
		if hold {
			err = dev.clearMarker(mayWriteWithoutPeerMarker)
		} else {
			err = dev.setMarker(mayWriteWithoutPeerMarker)
		}
		if err != nil {
			return err
		}
		return ignoreErrDown(d.enforceWaitForPeerSetting(ctx))
	})
}

func (d Disk) enforceWaitForPeerSetting(ctx context.Context) error {
	dev, err := d.currentDeviceStatus()
	switch {
	case err != nil:
		return err
	case dev.hasMarker(mayWriteWithoutPeerMarker):
		return d.allowWritesWithoutPeer(ctx, dev)
	case dev.isWritingWithoutPeer():
		return d.freezeFileSystem(ctx, dev)
	}
	if err := dev.enableFencing(ctx); err != nil {
		return err
	}
	dev, err = dev.readDeviceStatus() // check again, because fencing does not act on a peer that was lost before it was enabled
	switch {
	case err != nil || dev.suspended:
		return err
	case dev.isWritingWithoutPeer():
		return d.freezeFileSystem(ctx, dev)
	}
	return d.thawFileSystem(dev.deviceSlot)
}

func (d Disk) allowWritesWithoutPeer(ctx context.Context, dev deviceStatus) error {
	if err := dev.disableFencing(ctx); err != nil {
		return err
	}
	if err := dev.resumeIO(ctx); err != nil {
		return err
	}
	return d.thawFileSystem(dev.deviceSlot)
}

// enableFencing makes the kernel block writes when it loses its peer. A device without a local disk neither has nor needs that option.
func (dev deviceStatus) enableFencing(ctx context.Context) error {
	if dev.disk == Diskless || !dev.hasMarker(fencingMayBeOffMarker) {
		return nil
	}
	if err := dev.clearMarker(fencingOffMarker); err != nil {
		return err
	}
	if err := dev.setFencing(ctx, fencingOn); err != nil {
		return err
	}
	return dev.clearMarker(fencingMayBeOffMarker)
}

func (dev deviceStatus) disableFencing(ctx context.Context) error {
	if dev.disk == Diskless || dev.hasMarker(fencingOffMarker) {
		return nil
	}
	if err := dev.setMarker(fencingMayBeOffMarker); err != nil {
		return err
	}
	if err := dev.setFencing(ctx, fencingOff); err != nil {
		return err
	}
	return dev.setMarker(fencingOffMarker)
}

func (s deviceSlot) setFencing(ctx context.Context, option string) error {
	return s.runDrbdsetupUnderLock(ctx, "disk-options", s.minorNumber(), option)
}

// resumeIO completes the writes that the kernel has blocked. It disconnects first, because during a connection loss or a handshake DRBD could miss
// the new data generation, or leave writes blocked forever.
func (s deviceSlot) resumeIO(ctx context.Context) error {
	dev, err := s.readDeviceStatus()
	if err != nil || !dev.suspended {
		return err
	}
	if err := dev.disconnect(ctx); err != nil {
		return err
	}
	return s.runDrbdsetupUnderLock(ctx, "resume-io", s.minorNumber())
}

// freezeFileSystem blocks writes, by freezing XFS, on a primary that DRBD lets write alone. DRBD's own suspend-io would not work: writes that it catches in
// flight never complete once the peer is back.
func (d Disk) freezeFileSystem(ctx context.Context, dev deviceStatus) error {
	if d.lockForDisk().unmounting.Load() {
		return nil // do not freeze during an unmount, because a frozen file system would stay alive after its last unmount
	}
	if err := dev.disableFencing(ctx); err != nil { // freezing writes to the disk, so writes must not be blocked
		return err
	}
	if dev.peerDisk == Diskless { // resuming writes is safe, because a peer without a disk cannot be promoted; that peer may have been lost meanwhile
		if err := dev.resumeIO(ctx); err != nil {
			return err
		}
	}
	if now, err := dev.readDeviceStatus(); err != nil || now.suspended {
		return err
	}
	if err := dev.setMarker(xfsFrozenMarker); err != nil {
		return err
	}
	err := d.ioctlOnRoot(dev.deviceSlot, ioctlFreeze)
	switch {
	case errors.Is(err, unix.EBUSY): // the file system is already frozen
		return nil
	case isUnmountedOrShutDown(err):
		return dev.clearMarker(xfsFrozenMarker)
	}
	return err
}

func (d Disk) thawFileSystem(s deviceSlot) error {
	if !s.hasMarker(xfsFrozenMarker) {
		return nil
	}
	err := d.ioctlOnRoot(s, ioctlThaw)
	if notFrozen := errors.Is(err, unix.EINVAL); err != nil && !notFrozen && !isUnmountedOrShutDown(err) {
		return err
	}
	return s.clearMarker(xfsFrozenMarker)
}

func isUnmountedOrShutDown(err error) bool {
	return errors.Is(err, errNotMounted) || errors.Is(err, unix.EIO)
}

// diskLock is the per-disk lock that keeps Disk.Hold and Disk.Abandon, which may be called at any time, from interfering with other methods.
type diskLock struct {
	held       chan struct{} // a mutex (capacity 1), whose holder must never wait for a blocked write
	unmounting atomic.Bool
}

var diskLocks sync.Map // maps Disk.Name to *diskLock

func (d Disk) lockForDisk() *diskLock {
	g, _ := diskLocks.LoadOrStore(d.Name, &diskLock{held: make(chan struct{}, 1)})
	return g.(*diskLock)
}

// withLock runs f under the disk's lock. If ctx ends while f is in a system call, withLock returns, but f keeps the lock until it finishes.
func (d Disk) withLock(ctx context.Context, f func() error) error {
	turn := d.lockForDisk().held
	select {
	case turn <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return runUntilCanceled(ctx, func() error {
		defer func() { <-turn }()
		return f()
	})
}
