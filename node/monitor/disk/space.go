package disk

import (
	"errors"
	"fmt"
	"math"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/budget"
)

// Space is the size of a file system and its free part, in bytes and inodes. Space that only root may use is not free.
type Space struct {
	Size, Free         int64
	Inodes, InodesFree uint64 // Inodes is 0 where their number is not limited
	Block              int64  // the bytes of a file are rounded up to a multiple of this
	ReadOnly           bool
}

// SpaceAt returns the space of the file system that has the path.
func SpaceAt(path string) (Space, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(path, &fs); err != nil {
		return Space{}, fmt.Errorf("ask for free space at %s: %w", path, err)
	}
	return Space{Size: int64(fs.Blocks) * fs.Bsize, Free: int64(fs.Bavail) * fs.Bsize, Inodes: fs.Files, InodesFree: fs.Ffree, Block: fs.Bsize,
		ReadOnly: fs.Flags&unix.ST_RDONLY != 0}, nil
}

// Space returns what the last check found; its Size is 0 if there was none. It never waits for the disk.
func (w *Watch) Space() Space {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last.Space
}

// RoomFor returns nil if bytes fit on the disk at path in addition to the node's reserve. Otherwise the error wraps
// syscall.ENOSPC.
func RoomFor(path string, bytes int64) error {
	s, err := SpaceAt(path)
	if err != nil {
		return err
	}
	if s.Free < bytes+budget.NodeReserve(s.Size) {
		return fmt.Errorf("%s are needed and %s are free, of which %s are reserved for the node: %w", units.Bytes(bytes), units.Bytes(s.Free), units.Bytes(budget.NodeReserve(s.Size)), syscall.ENOSPC)
	}
	return nil
}

// RoomForFiles is RoomFor for files that also need inodes. No room is needed for none.
func RoomForFiles(path string, need budget.Amount) error {
	s, err := SpaceAt(path)
	if err != nil {
		return err
	}
	reserve := s.FileSystem().NodeReserve()
	if need.Inodes > 0 && s.FileSystem().Lack(need.Plus(reserve)).Inodes > 0 {
		return fmt.Errorf("%d inodes are needed and %d are free, of which %d are reserved for the node: %w", need.Inodes, s.InodesFree, reserve.Inodes, syscall.ENOSPC)
	}
	if need.Bytes > 0 {
		return RoomFor(path, need.Bytes)
	}
	return nil
}

// IsFull reports whether an error says that the disk is full.
func IsFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// Disk returns what decisions need of a Space.
func (s Space) Disk() budget.Disk { return budget.Disk{Size: s.Size, Free: s.Free} }

// FileSystem returns what decisions about bytes and inodes need of a Space.
func (s Space) FileSystem() budget.FileSystem {
	const most = math.MaxInt64 / 2 // some file systems state the largest number to mean no limit
	return budget.FileSystem{Size: budget.Amount{Bytes: s.Size, Inodes: int64(min(s.Inodes, most))}, Free: budget.Amount{Bytes: s.Free, Inodes: int64(min(s.InodesFree, most))}}
}

// Budget returns how many more bytes snapshots, dumps and scratch instances may take. The rest is for the services.
func (s Space) Budget() int64 { return s.Disk().Left() }

// WithinBudget is RoomFor for work that can wait.
func WithinBudget(path string, bytes int64) error {
	s, err := SpaceAt(path)
	if err == nil && s.Budget() < bytes {
		return fmt.Errorf("%s are needed and %s are free, of which %s are reserved for the services: %w", units.Bytes(bytes), units.Bytes(s.Free), units.Bytes(s.Free-s.Budget()), syscall.ENOSPC)
	}
	return err
}
