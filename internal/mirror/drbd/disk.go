// Package drbd keeps one node's copy of a mirrored disk: XFS on the kernel's DRBD 8.4, on two loop files. It decides
// nothing. DESIGN.md has the behaviour of DRBD that it relies on.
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

// Disk is one node's copy. Every method is idempotent, may follow a crash at any point, and returns when its context
// ends. The caller serialises all but Status, Usage, Hold and Abandon.
type Disk struct {
	Dir  string
	Name string // unique on the machine, of [a-z0-9-]
}

var (
	// ErrDown refuses what needs a disk that is up.
	ErrDown = errors.New("the mirrored disk is down")
	// ErrHeld refuses what would wait for as long as writes are held.
	ErrHeld = errors.New("the mirrored disk blocks writes until its other node is online again, or until the cluster continues without that node")
	// ErrDamaged says that the kernel refuses to mount what is on the disk.
	ErrDamaged = errors.New("the mirrored disk's file system is damaged")
)

const (
	pollInterval = 50 * time.Millisecond
	// closePatience is for the last user of a mount or a device, such as a process that is being killed.
	closePatience = 5 * time.Second
	// noticeTime lets a primary's Hold see that its peer has lost the disk, before it loses the peer.
	noticeTime = 2 * time.Second
)

var attachOptions = []string{
	fencingOn, "--on-io-error=detach",
	// A write outside these areas of 4 MiB first waits for a flush of the metadata. They are compared after Abandon.
	"--al-extents=6433", // the most that the default activity log holds
	// A resynchronisation queues 1 MiB before the application's writes, and slows to the minimum while there are any.
	"--c-plan-ahead=10", "--c-fill-target=1M", "--resync-rate=10M", "--c-min-rate=32M", "--c-max-rate=200M",
}

func (d Disk) dataFile() string { return filepath.Join(d.Dir, "data.img") }
func (d Disk) metaFile() string { return filepath.Join(d.Dir, "meta.img") }

// MountPoint is where a primary has the XFS.
func (d Disk) MountPoint() string { return filepath.Join(d.Dir, "mount") }

// Claim makes Status.Claimed true. It must follow Check.
func (d Disk) Claim() error {
	_, err := d.claimSlot()
	return err
}

// Up attaches the disk as a secondary that is StandAlone and holds. It leaves a disk that is up alone.
func (d Disk) Up(ctx context.Context) error {
	return d.locked(ctx, func() error {
		if _, err := d.device(); !errors.Is(err, ErrDown) {
			return err
		}
		if err := Check(ctx); err != nil {
			return err
		}
		if err := d.down(ctx); err != nil { // what a crash has left
			return err
		}
		s, err := d.claimSlot()
		if err != nil {
			return err
		}
		if err := s.register(); err != nil {
			return err
		}
		if err := d.guardShutdown(ctx, s); err != nil {
			return err
		}
		return d.attach(ctx, s)
	})
}

func (d Disk) attach(ctx context.Context, s slot) error {
	data, err := openLoop(d.dataFile())
	if err != nil {
		return err
	}
	defer data.Close()
	meta, err := openLoop(d.metaFile())
	if err != nil {
		return err
	}
	defer meta.Close()
	if err := s.drbdmeta(ctx, meta, "apply-al"); err != nil {
		return err
	}
	if err := s.set(markCreated); err != nil {
		return err
	}
	if err := drbdsetup(ctx, "new-resource", s.resource()); err != nil {
		return err
	}
	if err := drbdsetup(ctx, "new-minor", s.resource(), s.minor(), "0"); err != nil {
		return err
	}
	args := append([]string{"attach", s.minor(), data.Name(), meta.Name(), "flexible"}, attachOptions...)
	return runHolding(ctx, []*os.File{data, meta}, "drbdsetup", args...)
}

// Ends returns where DRBD listens, and where it looks for its peer. They may differ after the next Up.
func (d Disk) Ends() (own, relay netip.AddrPort, err error) {
	s, err := d.slot()
	if err != nil {
		return own, relay, err
	}
	return s.own(), s.relay(), nil
}

// Connect makes a disk that is StandAlone look for its peer, also after later losses. The side that follows gives up what
// differs; the other must be primary. DRBD returns to StandAlone if the follower is too small, or has unrelated data.
func (d Disk) Connect(ctx context.Context, secret string, follows bool) error {
	return d.locked(ctx, func() error {
		dev, err := d.device()
		if err != nil || dev.link != StandAlone {
			return err
		}
		if err := dev.register(); err != nil {
			return err
		}
		return dev.connect(ctx, secret, follows)
	})
}

// Disconnect ends the link by force: neither side is outdated, and a primary that holds stops writing.
func (d Disk) Disconnect(ctx context.Context) error {
	dev, err := d.device()
	if err != nil {
		return unlessDown(err)
	}
	return dev.disconnect(ctx)
}

func (dev device) disconnect(ctx context.Context) error {
	if dev.link == StandAlone {
		return nil
	}
	err := drbdsetup(ctx, "disconnect", dev.own().String(), dev.relay().String(), "--force")
	if now, readErr := dev.read(); errors.Is(readErr, ErrDown) || readErr == nil && now.link == StandAlone {
		return nil // DRBD may have been quicker
	}
	return err
}

// Promote makes the disk primary and mounts it, with or without its peer. Then the rule of the last Hold applies. A
// peer that is not a connected secondary is disconnected.
func (d Disk) Promote(ctx context.Context) error {
	return d.locked(ctx, func() error {
		dev, err := d.device()
		if err != nil {
			return err
		}
		if dev.mounted() {
			return nil
		}
		if !dev.disk.usable() {
			return fmt.Errorf("promote %s: this node's copy has the DRBD disk state %s", d.Name, dev.disk)
		}
		if err := dev.unfence(ctx); err != nil { // mounting writes
			return err
		}
		if err := dev.becomePrimary(ctx); err != nil {
			return err
		}
		if err := d.mount(dev.slot); err != nil {
			return err
		}
		if err := d.enforce(ctx); err != nil {
			return err
		}
		return dev.set(markMounted)
	})
}

func (dev device) becomePrimary(ctx context.Context) error {
	if dev.primary {
		return dev.resume(ctx)
	}
	if !dev.peerSecondary {
		if err := dev.disconnect(ctx); err != nil {
			return err
		}
	}
	if dev.disk == Outdated { // and only then: force forgets the generation that the peer has
		return drbdsetup(ctx, "primary", dev.minor(), "--force")
	}
	return drbdsetup(ctx, "primary", dev.minor())
}

// Demote unmounts the disk and makes it secondary. It stays connected. Demote fails while a file is open or writes are held.
func (d Disk) Demote(ctx context.Context) error {
	dev, err := d.device()
	if err != nil || !dev.primary {
		return unlessDown(err)
	}
	d.guard().unmounting.Store(true)
	defer d.guard().unmounting.Store(false)
	err = d.locked(ctx, func() error {
		if dev.held() {
			return ErrHeld
		}
		return nil
	})
	if err != nil {
		return err
	}
	// Without the lock: if the peer is lost now, only Hold lets this end.
	if err := d.vacate(ctx, dev.slot); err != nil {
		return err
	}
	return persist(ctx, func() error { return drbdsetup(ctx, "secondary", dev.minor()) })
}

// Down takes a secondary from the kernel. It disconnects by force. A copy whose disk has failed is not Claimed afterwards.
func (d Disk) Down(ctx context.Context) error {
	return d.locked(ctx, func() error { return d.down(ctx) })
}

func (d Disk) down(ctx context.Context) error {
	reapAbandoned(ctx)
	if err := d.endRead(ctx); err != nil {
		return err
	}
	s, err := d.slot()
	if err != nil {
		return unlessDown(err)
	}
	dev, err := s.read()
	switch {
	case errors.Is(err, ErrDown):
		return d.removeDevice(ctx, s)
	case err != nil:
		return err
	case dev.primary:
		return fmt.Errorf("take %s down: the DRBD device is still primary", d.Name)
	case dev.disk == Diskless && dev.link == Connected:
		wait.For(ctx, noticeTime)
	}
	if dev.disk == Diskless {
		if err := s.set(markFailed); err != nil {
			return err
		}
	}
	if err := dev.disconnect(ctx); err != nil {
		return err
	}
	return d.removeDevice(ctx, s)
}

// removeDevice is slot.remove that also ends the claim of a copy whose disk has failed.
func (d Disk) removeDevice(ctx context.Context, s slot) error {
	if err := s.remove(ctx); err != nil || !s.has(markFailed) {
		return err
	}
	return d.releaseSlot()
}

func unlessDown(err error) error {
	if errors.Is(err, ErrDown) {
		return nil
	}
	return err
}

// persist repeats a step that fails while something is still open.
func persist(ctx context.Context, step func() error) (err error) {
	wait.Retry(ctx, closePatience, 4*pollInterval, func() bool {
		err = step()
		return err == nil
	})
	return err
}
