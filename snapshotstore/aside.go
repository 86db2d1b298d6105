package snapshotstore

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/snapshotstore/disk"
)

// isDamage reports whether an error means that the bytes are permanently wrong or unreadable. Other errors, such as too
// many open files, may be temporary.
func isDamage(err error) bool {
	return errors.Is(err, errDamaged) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.EIO)
}

// setAside removes a damaged object from the index and returns a *CorruptError. It saves the bytes in a file, which
// also tells the next Open to ignore the copy in the pack.
func (ps *packs) setAside(id ID, l loc, stored []byte, why error) error {
	cerr := &CorruptError{ID: id, Where: filepath.Base(ps.packPath(l.pack, ".pack")), Reason: why.Error()}
	ps.log.Error("damaged object moved aside in the node's store", "object", id.String(), "pack", l.pack, "reason", why)
	ps.w.mu.Lock()
	defer ps.w.mu.Unlock()
	ps.mu.Lock()
	if now, ok := ps.index.lookup(id); ok && now.pack == l.pack && now.offset == l.offset {
		ps.index.remove(id)
		ps.aside[id] = struct{}{}
	}
	ps.mu.Unlock()
	if ps.writable() != nil {
		return cerr
	}
	path := ps.asidePath(l.pack, id)
	if _, err := os.Lstat(path); err == nil {
		return cerr
	}
	if err := disk.WriteFile(ps.disk, path, stored); err != nil {
		ps.log.Warn("cannot keep a copy of a damaged object from the node's store", "path", path, "error", err)
	}
	return cerr
}

func (ps *packs) asidePath(pack uint32, id ID) string {
	return filepath.Join(ps.asideDir, fmt.Sprintf("%08d-%s", pack, id))
}

// parseAside reads a name that asidePath made.
func parseAside(name string) (pack uint32, id ID, ok bool) {
	num, hex, found := strings.Cut(name, "-")
	if _, err := fmt.Sscanf(num, "%08d", &pack); err != nil || !found {
		return 0, ID{}, false
	}
	id, err := ParseID(hex)
	return pack, id, err == nil
}
