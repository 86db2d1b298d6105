package tree

import (
	"cmp"
	"strings"
)

// Sizes that are part of the format.
const (
	// MinChunk, AvgChunk and MaxChunk bound the chunks of a file, in bytes. Only the last chunk of a file, or before a
	// hole, may be smaller.
	MinChunk = 16 << 10
	AvgChunk = 64 << 10
	MaxChunk = 256 << 10
	// MaxObject bounds the plain bytes of an object.
	MaxObject = MaxChunk
	// HoleGrain is the unit of holes: they begin and end at multiples of it.
	HoleGrain = 64 << 10
	// MaxTarget bounds the target of a symlink, as Linux does.
	MaxTarget = 4095

	maxName     = 255      // bytes of one name, as in Linux
	maxXattrs   = 64 << 10 // bytes of all extended attributes of an entry, names and values
	maxLinkPath = 64 << 10 // bytes of the path that a hard link leads to
	maxLevel    = 8        // of lists and directories: 256^8 parts are more than any disk holds
	maxDirect   = 16       // refs in a file's entry; more go into a list
)

// Limits bound a tree. A field that is 0 takes its default.
type Limits struct {
	Entries uint64 // files, directories and others together
	Files   uint64 // regular files
	Bytes   uint64 // sum of the sizes of files
	Depth   int    // levels of directories
	Path    int    // bytes of a path relative to the root
}

// Defaults of Limits. A snapshot must have room for everything that a service can write. A path of a package must fit
// into PATH_MAX with a prefix.
var (
	PackageLimits  = Limits{Entries: 400_000, Files: 200_000, Bytes: 16 << 30, Depth: 128, Path: 3072}
	SnapshotLimits = Limits{Entries: 100_000_000, Files: 100_000_000, Bytes: 1 << 50, Depth: 2048, Path: 16 << 10}
)

// Or returns l with the fields that are 0 taken from defaults.
func (l Limits) Or(defaults Limits) Limits {
	return Limits{
		Entries: cmp.Or(l.Entries, defaults.Entries), Files: cmp.Or(l.Files, defaults.Files),
		Bytes: cmp.Or(l.Bytes, defaults.Bytes),
		Depth: cmp.Or(l.Depth, defaults.Depth), Path: cmp.Or(l.Path, defaults.Path),
	}
}

// Check returns an *EntryError that names path if the totals exceed the limits.
func (l Limits) Check(t Totals, path string) error {
	switch {
	case t.Entries > l.Entries, t.Files > l.Files:
		return &EntryError{path, ErrTooManyEntries}
	case t.Bytes > l.Bytes:
		return &EntryError{path, ErrTooManyBytes}
	}
	return nil
}

// LeavesOut reports whether an entry at a path from the root lies too deep for a tree.
func (l Limits) LeavesOut(path string, isDir bool) bool {
	return len(path) > l.Path || isDir && len(path) > l.Depth && strings.Count(path, "/") >= l.Depth
}

// Totals count what is beneath a directory, without the directory itself.
type Totals struct {
	Entries uint64 // files, directories and others
	Files   uint64 // regular files
	Bytes   uint64 // plain bytes of the files
}

// add returns the sum, and reports whether it overflowed.
func (t Totals) add(o Totals) (Totals, bool) {
	sum := Totals{t.Entries + o.Entries, t.Files + o.Files, t.Bytes + o.Bytes}
	return sum, sum.Entries < t.Entries || sum.Files < t.Files || sum.Bytes < t.Bytes
}
