package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/model/budget"
)

// Free space cannot be reserved, because any container may take it. So the node occupies what it will need on a full disk: blocks behind the end of
// the raft log, which only the log can use, and spare files, which it deletes when it must create files of its own.

// SpareDir is the directory of the spare files, below the data directory. It has a numbered directory for each of the budget.SpareParts.
const SpareDir = "spare"

// spareBytesFile has the bytes of a part. It gets its size last, and so shows that the part is complete.
const spareBytesFile = "bytes"

// Purpose says what spare space is released for. Its value is the number of parts that must remain, so that a crashing container that keeps filling
// the disk leaves some for a person's commands, and those leave some for the agent.
type Purpose int

// Purposes, the most important first.
const (
	ForNode    Purpose = 0 // the start of the agent, and the raft log
	ForCommand Purpose = 1
	ForRepair  Purpose = budget.SpareParts / 2
)

// partsAtOnce limits what one release can lose to a program that keeps filling the disk.
const partsAtOnce = 2

func sparePartDir(dataDir string, n int) string {
	return filepath.Join(dataDir, SpareDir, strconv.Itoa(n))
}

// ReleaseSpare deletes some spare files if the disk of a data directory has no room even for small files. A Watch replaces them once there is room.
func ReleaseSpare(dataDir string, p Purpose) {
	if s, err := SpaceAt(dataDir); err == nil && s.FileSystem().IsExhausted() {
		releaseSpare(dataDir, p, partsAtOnce)
	}
}

// ReleaseSpareForContainer deletes as many spare files as the container of a person's command needs.
func ReleaseSpareForContainer(dataDir string) {
	if s, err := SpaceAt(dataDir); err == nil {
		releaseSpare(dataDir, ForCommand, s.FileSystem().PartsForContainer())
	}
}

func releaseSpare(dataDir string, p Purpose, parts int64) {
	for n, released := budget.SpareParts-1, int64(0); n >= int(p) && released < parts; n-- {
		dir := sparePartDir(dataDir, n)
		if _, err := os.Lstat(dir); err == nil && os.RemoveAll(dir) == nil {
			released++
		}
	}
}

// keepSpare creates the spare files that are missing.
func keepSpare(dataDir string, part budget.Amount) error {
	n := budget.SpareParts
	for n > 0 && !isSparePartComplete(sparePartDir(dataDir, n-1)) { // parts are made from the first, and released from the last
		n--
	}
	for ; n < budget.SpareParts; n++ {
		if err := makeSparePart(sparePartDir(dataDir, n), part); err != nil {
			return err
		}
	}
	return nil
}

func isSparePartComplete(dir string) bool {
	info, err := os.Lstat(filepath.Join(dir, spareBytesFile))
	return err == nil && info.Size() > 0
}

func makeSparePart(dir string, part budget.Amount) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for n := range part.Inodes {
		if err := os.WriteFile(filepath.Join(dir, strconv.FormatInt(n, 10)), nil, 0o600); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(filepath.Join(dir, spareBytesFile), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := allocate(f, part.Bytes); err != nil {
		return err
	}
	return f.Truncate(part.Bytes)
}

// allocateAhead gives a file the blocks for all its holes, and for so many bytes beyond its end. The file's size and content stay the same.
func allocateAhead(path string, bytes int64) error {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); errors.Is(err, fs.ErrNotExist) || err == nil && st.Blocks*blockSize >= st.Size+bytes {
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	return allocate(f, st.Size+bytes)
}

// allocate does nothing on a file system that cannot allocate in advance, such as ZFS.
func allocate(f *os.File, bytes int64) error {
	if err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, bytes); !errors.Is(err, errors.ErrUnsupported) {
		return os.NewSyscallError("fallocate", err)
	}
	return nil
}

// keepRoom occupies what the node will need on a full disk, as far as there is room. logIsFull says that the log has used up its blocks.
func (w *Watch) keepRoom(s Space, logIsFull bool) {
	if logIsFull {
		releaseSpare(w.cfg.Dir, ForNode, partsAtOnce)
	}
	system := s.FileSystem()
	err := allocateAhead(w.cfg.LogFile, system.LogAhead())
	if err == nil && !system.IsFull() {
		err = keepSpare(w.cfg.Dir, system.SparePart())
	}
	if err != nil {
		w.cfg.Log.Debug("cannot set space aside for a full disk", "err", err)
	}
}
