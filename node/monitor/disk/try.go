package disk

import (
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/model/budget"
)

// TryWrite writes a page to a new file in dir, syncs it and removes it.
func TryWrite(dir string) error { return tryWriting(filepath.Join(dir, "disk.probe")) }

// Reserve returns how many bytes and inodes must be free for the disk not to count as full.
func (s Space) Reserve() (bytes int64, inodes uint64) {
	return budget.NodeReserve(s.Size), min(fewInodes, s.Inodes/100)
}
