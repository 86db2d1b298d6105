package drbd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/mirror/blocksum"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	mebibyte = 1 << 20
	// dataBytesPerBitmapByte is how much data one byte of DRBD's bitmap covers.
	dataBytesPerBitmapByte = 8 * 4096
	tempSuffix             = ".new"
	flagNoCOW              = 0x00800000 // FS_NOCOW_FL, the file attribute that turns off copy-on-write
)

func roundUpToMiB(size int64) int64 { return (size + mebibyte - 1) / mebibyte * mebibyte }

// metadataSize returns the size of DRBD's metadata for a disk: the bitmap, plus one MiB for the superblock and the activity log.
func metadataSize(size int64) int64 { return mebibyte + roundUpToMiB(size/dataBytesPerBitmapByte) }

// Create atomically creates a disk with an empty XFS, unless it exists. All sizes are rounded up to whole MiB.
func (d Disk) Create(ctx context.Context, size int64) error {
	if _, err := os.Stat(d.dataImagePath()); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	// DRBD's generation identifiers: the current one, three earlier ones, and the flags "consistent" and "was up to date".
	generation := fmt.Sprintf("%016X:0:0:0:1:1", rand.Uint64()&^1|1<<63)
	if err := d.createMetadata(ctx, size, generation); err != nil {
		return err
	}
	return d.replacePreallocated(d.dataImagePath(), size, func(path string) error { return makeXFS(ctx, path, roundUpToMiB(size)) })
}

// Blank creates a disk without DRBD history, or resets a secondary to that, and leaves it down. Old blocks stay, so equal ones need not be sent.
func (d Disk) Blank(ctx context.Context, size int64) error {
	if err := d.Down(ctx); err != nil {
		return err
	}
	status, err := d.Status()
	if err != nil {
		return err
	}
	if err := d.createMetadata(ctx, size, ""); err != nil {
		return err
	}
	if status.Reserved > roundUpToMiB(size) { // Grow assumes that the added part is equal on both nodes, so no old blocks may remain there
		return os.Truncate(d.dataImagePath(), roundUpToMiB(size))
	}
	if status.Exists {
		return d.Reserve(ctx, size)
	}
	return d.replacePreallocated(d.dataImagePath(), size, func(string) error { return nil })
}

func (d Disk) createMetadata(ctx context.Context, size int64, generation string) error {
	if err := Check(ctx); err != nil {
		return err
	}
	if err := makeMountPoint(d.MountPoint()); err != nil {
		return err
	}
	s, err := d.reserveDeviceSlot()
	if err != nil {
		return err
	}
	return d.replacePreallocated(d.metadataImagePath(), metadataSize(size), func(path string) error {
		loop, err := createLoopDevice(path)
		if err != nil {
			return err
		}
		defer loop.Close()
		if err := s.runDrbdmeta(ctx, loop, "create-md"); err != nil {
			return err
		}
		if generation != "" {
			if err := s.runDrbdmeta(ctx, loop, "set-gi", generation); err != nil {
				return err
			}
		}
		return loop.Sync()
	})
}

// replacePreallocated atomically replaces a file with a preallocated one of the given size, whose content fill writes.
func (d Disk) replacePreallocated(path string, size int64, fill func(path string) error) error {
	temporary := path + tempSuffix
	if err := os.RemoveAll(temporary); err != nil {
		return err
	}
	file, err := os.OpenFile(temporary, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(temporary)
	defer file.Close()
	if flags, err := unix.IoctlGetUint32(int(file.Fd()), unix.FS_IOC_GETFLAGS); err == nil {
		// Turn off copy-on-write: on btrfs, an overwrite would need new space. Other file systems reject the flag.
		_ = unix.IoctlSetPointerInt(int(file.Fd()), unix.FS_IOC_SETFLAGS, int(flags|flagNoCOW))
	}
	if err := growFile(temporary, size); err != nil {
		return err
	}
	if err := fill(temporary); err != nil {
		return err
	}
	if err := unix.Fallocate(int(file.Fd()), 0, 0, size); err != nil { // allocate again, because fill may have zeroed ranges by punching holes
		return &os.PathError{Op: "reserve", Path: path, Err: err}
	}
	if err := file.Sync(); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil {
		return err
	}
	return durable.SyncDir(d.Dir)
}

// growFile grows and preallocates a file. Its size changes only if all the space could be allocated.
func growFile(path string, size int64) error {
	size = roundUpToMiB(size)
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	before, err := file.Stat()
	if err != nil || before.Size() >= size {
		return err
	}
	more := size - before.Size()
	var room unix.Statfs_t
	err = unix.Fstatfs(int(file.Fd()), &room)
	if err == nil && int64(room.Bfree)*int64(room.Bsize) < more {
		err = unix.ENOSPC // fail without calling fallocate, which would fill the host's disk for a moment
	}
	if err == nil {
		err = unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_KEEP_SIZE, before.Size(), more)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("reserve %d MiB for %s: %w", size/mebibyte, path, err), file.Truncate(before.Size()))
	}
	if err := file.Truncate(size); err != nil {
		return err
	}
	return file.Sync()
}

// Reserve grows this node's backing files, whether the disk is up or down. Without enough space, it returns ENOSPC and leaves data.img unchanged.
func (d Disk) Reserve(ctx context.Context, size int64) error {
	return runUntilCanceled(ctx, func() error {
		if err := growFile(d.metadataImagePath(), metadataSize(size)); err != nil {
			return err
		}
		if err := growFile(d.dataImagePath(), size); err != nil {
			return err
		}
		return d.resizeLoopDevices()
	})
}

func (d Disk) resizeLoopDevices() error {
	resize := func(fd int) error {
		return os.NewSyscallError("resize a loop device", unix.IoctlSetInt(fd, unix.LOOP_SET_CAPACITY, 0))
	}
	if err := forEachLoopDevice(d.metadataImagePath(), resize); err != nil {
		return err
	}
	return forEachLoopDevice(d.dataImagePath(), resize)
}

// Grow enlarges a primary's DRBD device and XFS to the size that both nodes have reserved, or this node if it is disconnected. During a
// resynchronisation, the device keeps its size.
func (d Disk) Grow(ctx context.Context) error {
	dev, err := d.currentDeviceStatus()
	switch {
	case err != nil:
		return err
	case !dev.isMounted():
		return errNotMounted
	case dev.areWritesBlocked():
		return ErrHeld
	}
	if err := d.growDevice(ctx, dev); err != nil {
		return err
	}
	return runProgram(ctx, "xfs_growfs", "-d", d.MountPoint())
}

func (d Disk) growDevice(ctx context.Context, dev deviceStatus) error {
	file, err := os.Stat(d.dataImagePath())
	before := dev.deviceSizeBytes()
	if err != nil || file.Size() <= before || dev.link == Syncing {
		return err
	}
	if err := d.resizeLoopDevices(); err != nil {
		return err
	}
	assumption := "--assume-peer-has-space"
	if dev.link == Connected {
		assumption = "--assume-clean" // no need to synchronise the new part: XFS reads only blocks that it has written
	}
	if err := runDrbdsetup(ctx, "resize", dev.minorNumber(), assumption); err != nil {
		return err
	}
	wait.Retry(ctx, failedDiskDisconnectDelay, pollInterval, func() bool { return dev.deviceSizeBytes() > before }) // wait, because the device's size changes only once the peer has answered
	return nil
}

// Flush makes all writes that the copy has received survive a power cut. DRBD does not flush the writes of a resynchronisation, and the first write
// to a preallocated block is durable only once the host file system's journal has committed.
func (d Disk) Flush(ctx context.Context) error {
	return runUntilCanceled(ctx, func() error {
		for _, path := range []string{d.dataImagePath(), d.metadataImagePath()} {
			file, err := os.Open(path)
			if err != nil {
				return err
			}
			if err := errors.Join(file.Sync(), file.Close()); err != nil {
				return err
			}
		}
		return nil
	})
}

// SetAside takes a secondary down, moves its image to path on the same file system, and frees its unwritten space. The disk then no longer exists.
func (d Disk) SetAside(ctx context.Context, path string) error {
	if err := d.Down(ctx); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := os.Rename(d.dataImagePath(), path); err != nil {
		return err
	}
	if err := errors.Join(durable.SyncDir(filepath.Dir(path)), durable.SyncDir(d.Dir)); err != nil {
		return err
	}
	return runUntilCanceled(ctx, func() error { return freeUnwrittenSpace(path) })
}

func freeUnwrittenSpace(path string) error {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	size, err := file.Seek(0, io.SeekEnd)
	for data := int64(0); err == nil && data < size; {
		var hole int64
		if hole, err = file.Seek(data, unix.SEEK_HOLE); err != nil || hole >= size {
			break
		}
		if data, err = file.Seek(hole, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			data = size
		} else if err != nil {
			break
		}
		err = unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, hole, data-hole)
	}
	return err
}

// Sums returns the block checksums of a part of this copy. It works in either role, and while the disk is in use.
func (d Disk) Sums(ctx context.Context, part blocksum.Part) (blocksum.Sums, error) {
	if usesFakeDRBD() { // the fake DRBD of tests copies data to the secondary only on a disconnect, so checksums would differ
		return nil, nil
	}
	sums := make(chan blocksum.Sums, 1)
	err := runUntilCanceled(ctx, func() error {
		read, err := blocksum.SumFile(d.dataImagePath(), part)
		sums <- read
		return err
	})
	if err != nil {
		return nil, err
	}
	return <-sums, nil
}

// Delete takes a secondary down, and removes Dir.
func (d Disk) Delete(ctx context.Context) error {
	if err := d.Down(ctx); err != nil {
		return err
	}
	if err := d.releaseDeviceSlot(); err != nil {
		return err
	}
	if err := os.RemoveAll(d.dataImagePath()); err != nil { // remove the data image first, because its presence means that the disk exists
		return err
	}
	return os.RemoveAll(d.Dir)
}

func (d Disk) releaseDeviceSlot() error {
	s, err := d.findDeviceSlot()
	if err != nil {
		return ignoreErrDown(err)
	}
	if err := os.Remove(d.slotLinkPath()); err != nil {
		return err
	}
	return os.RemoveAll(s.runtimeDir())
}
