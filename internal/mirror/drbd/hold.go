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

// Hold applies the log's rule, and is cheap when nothing is to do.
//
// With true, no write completes without a connected peer that has a disk. The kernel sees to that when it loses a peer
// that was up to date. In the other cases it goes on until the next call, which freezes the XFS; a later one thaws it.
//
// With false, the disk goes on alone, now and after a later loss. If the kernel held writes, it ends StandAlone.
func (d Disk) Hold(ctx context.Context, hold bool) error {
	return d.locked(ctx, func() error {
		dev, err := d.device()
		if err != nil {
			return unlessDown(err)
		}
		if hold {
			err = dev.clear(markMayBeAlone)
		} else {
			err = dev.set(markMayBeAlone)
		}
		if err != nil {
			return err
		}
		return unlessDown(d.enforce(ctx))
	})
}

func (d Disk) enforce(ctx context.Context) error {
	dev, err := d.device()
	switch {
	case err != nil:
		return err
	case dev.has(markMayBeAlone):
		return d.goOnAlone(ctx, dev)
	case dev.writesAlone():
		return d.freeze(ctx, dev)
	}
	if err := dev.fence(ctx); err != nil {
		return err
	}
	dev, err = dev.read() // fencing does not act on a loss that came before it
	switch {
	case err != nil || dev.suspended:
		return err
	case dev.writesAlone():
		return d.freeze(ctx, dev)
	}
	return d.thaw(dev.slot)
}

func (d Disk) goOnAlone(ctx context.Context, dev device) error {
	if err := dev.unfence(ctx); err != nil {
		return err
	}
	if err := dev.resume(ctx); err != nil {
		return err
	}
	return d.thaw(dev.slot)
}

// fence has the kernel hold writes when it loses its peer. Without a disk there is no such option, and no need for it.
func (dev device) fence(ctx context.Context) error {
	if dev.disk == Diskless || !dev.has(markMayBeUnfenced) {
		return nil
	}
	if err := dev.clear(markUnfenced); err != nil {
		return err
	}
	if err := dev.setFencing(ctx, fencingOn); err != nil {
		return err
	}
	return dev.clear(markMayBeUnfenced)
}

func (dev device) unfence(ctx context.Context) error {
	if dev.disk == Diskless || dev.has(markUnfenced) {
		return nil
	}
	if err := dev.set(markMayBeUnfenced); err != nil {
		return err
	}
	if err := dev.setFencing(ctx, fencingOff); err != nil {
		return err
	}
	return dev.set(markUnfenced)
}

func (s slot) setFencing(ctx context.Context, option string) error {
	return s.inOrder(ctx, "disk-options", s.minor(), option)
}

// resume completes the writes that the kernel holds. It disconnects first: beside a loss or a handshake that is under
// way, DRBD could miss the new generation, or leave writes waiting for good.
func (s slot) resume(ctx context.Context) error {
	dev, err := s.read()
	if err != nil || !dev.suspended {
		return err
	}
	if err := dev.disconnect(ctx); err != nil {
		return err
	}
	return s.inOrder(ctx, "resume-io", s.minor())
}

// freeze stops the writers of a primary that DRBD lets go on alone. DRBD's own suspend-io would not do: writes that it
// catches on their way never complete once the peer is back.
func (d Disk) freeze(ctx context.Context, dev device) error {
	if d.guard().unmounting.Load() {
		return nil // a frozen file system would outlive its last mount
	}
	if err := dev.unfence(ctx); err != nil { // freezing writes
		return err
	}
	if dev.peerDisk == Diskless { // it is no heir, and may have been lost since
		if err := dev.resume(ctx); err != nil {
			return err
		}
	}
	if now, err := dev.read(); err != nil || now.suspended {
		return err
	}
	if err := dev.set(markFrozen); err != nil {
		return err
	}
	err := d.control(dev.slot, ioctlFreeze)
	switch {
	case errors.Is(err, unix.EBUSY): // it is frozen
		return nil
	case takesNoWrites(err):
		return dev.clear(markFrozen)
	}
	return err
}

func (d Disk) thaw(s slot) error {
	if !s.has(markFrozen) {
		return nil
	}
	err := d.control(s, ioctlThaw)
	if notFrozen := errors.Is(err, unix.EINVAL); err != nil && !notFrozen && !takesNoWrites(err) {
		return err
	}
	return s.clear(markFrozen)
}

func takesNoWrites(err error) bool { return errors.Is(err, errNotMounted) || errors.Is(err, unix.EIO) }

// guard keeps Hold and Abandon out of the other methods' way.
type guard struct {
	turn       chan struct{} // capacity 1. Nothing that has the turn waits for a held write
	unmounting atomic.Bool
}

var guards sync.Map // by Disk.Name

func (d Disk) guard() *guard {
	g, _ := guards.LoadOrStore(d.Name, &guard{turn: make(chan struct{}, 1)})
	return g.(*guard)
}

// locked runs f in its turn. If ctx ends while f is in a system call, f keeps the turn until that returns.
func (d Disk) locked(ctx context.Context, f func() error) error {
	turn := d.guard().turn
	select {
	case turn <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return await(ctx, func() error {
		defer func() { <-turn }()
		return f()
	})
}
