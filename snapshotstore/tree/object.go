package tree

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Version of tree objects.
type Version byte

const (
	Package  Version = 1
	Snapshot Version = 2
)

// ObjectKind is what an object is. The kinds of tree objects are part of the format.
type ObjectKind byte

const (
	List      ObjectKind = 'L' // refs to the chunks, or smaller lists, of a file
	Directory ObjectKind = 'D' // entries, or refs to the parts of a large directory
	Root      ObjectKind = 'S' // the root of a snapshot

	Chunk   ObjectKind = 'C' // a piece of a file: any bytes
	Hole    ObjectKind = 'H' // zeros, for which there is no object
	anyRoot ObjectKind = 'R' // a Directory of a package or a Root
)

// Kind is what an entry of a directory is. Part of the format.
type Kind byte

const (
	Dir     Kind = 'd'
	File    Kind = 'f'
	Symlink Kind = 'l'
	// In snapshots only:
	HardLink Kind = 'h' // another name of a file that comes earlier in the walk
	Fifo     Kind = 'p'
)

// Modes that entries of a package have. Owners and other permissions belong to the machine, not to the content.
const (
	ModeFile    = 0o644
	ModeExec    = 0o755
	ModeDir     = 0o755
	ModeSymlink = 0o777
)

// Ref refers to an object and states the totals of its subtree. For chunks and lists only Bytes is used. A Ref with a
// zero ID is a hole; only files of snapshots have holes.
type Ref struct {
	ID ID
	Totals
}

// Entry is one name in a directory.
type Entry struct {
	Kind   Kind
	Mode   uint32 // in snapshots as chmod(2) has it, with set-uid, set-gid and sticky
	Name   string
	Target string // of a symlink its text, of a hard link the path of the file
	Dir    Ref    // of a directory
	Size   uint64 // of a file
	Level  int    // of a file: 0 if Refs are chunks
	Refs   []Ref  // of a file

	Meta // in snapshots only
}

// Totals returns what the entry adds to the totals of its directory.
func (e *Entry) Totals() Totals {
	switch e.Kind {
	case File:
		return Totals{Entries: 1, Files: 1, Bytes: e.Size}
	case Dir:
		t := e.Dir.Totals
		t.Entries++
		return t
	}
	return Totals{Entries: 1}
}

// Object is a decoded tree object. A list or directory has entries at level 0 and refs above it.
type Object struct {
	Kind    ObjectKind
	Version Version
	Level   int
	Root    *SnapshotRoot // of a Root
	Entries []Entry
	Refs    []Ref
	Totals  Totals
}

var errObject = errors.New("the object is not encoded correctly")

func appendHeader(dst []byte, kind ObjectKind, version Version, level int) []byte {
	return append(dst, byte(kind), byte(version), byte(level))
}

func appendRef(dst []byte, kind ObjectKind, r Ref) []byte {
	dst = append(dst, r.ID[:]...)
	if kind == Directory {
		dst = binary.AppendUvarint(dst, r.Entries)
		dst = binary.AppendUvarint(dst, r.Files)
	}
	return binary.AppendUvarint(dst, r.Bytes)
}

// AppendEntry encodes an entry for Decoder.Entry.
func AppendEntry(dst []byte, version Version, e *Entry) []byte {
	dst = append(dst, byte(e.Kind))
	dst = binary.AppendUvarint(dst, uint64(e.Mode))
	if version == Snapshot {
		dst = appendMeta(dst, &e.Meta)
	}
	dst = AppendString(dst, e.Name)
	switch e.Kind {
	case Dir:
		dst = appendDirRef(dst, e.Dir)
	case File:
		dst = binary.AppendUvarint(dst, e.Size)
		dst = binary.AppendUvarint(dst, uint64(e.Level))
		dst = binary.AppendUvarint(dst, uint64(len(e.Refs)))
		for _, r := range e.Refs {
			dst = appendRef(dst, List, r)
		}
	case Symlink, HardLink:
		dst = AppendString(dst, e.Target)
	}
	return dst
}

// AppendString encodes a text for Decoder.String.
func AppendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

func appendDirRef(dst []byte, r Ref) []byte {
	dst = binary.AppendUvarint(dst, r.Entries)
	dst = binary.AppendUvarint(dst, r.Files)
	dst = binary.AppendUvarint(dst, r.Bytes)
	return append(dst, r.ID[:]...)
}

// Append encodes the object for Decode.
func (o *Object) Append(dst []byte) []byte {
	if o.Root != nil {
		return o.Root.Append(dst)
	}
	dst = appendHeader(dst, o.Kind, o.Version, o.Level)
	for i := range o.Entries {
		dst = AppendEntry(dst, o.Version, &o.Entries[i])
	}
	for _, r := range o.Refs {
		dst = appendRef(dst, o.Kind, r)
	}
	return dst
}

// Decode reads a tree object. It accepts only what the encoder writes, so that one content has one ID.
func Decode(plain []byte) (*Object, error) {
	d := &Decoder{rest: plain}
	o := &Object{Kind: ObjectKind(d.Byte()), Version: Version(d.Byte()), Level: int(d.Byte())}
	switch {
	case d.failed || o.Kind != Directory && o.Kind != List && o.Kind != Root:
		return nil, errObject
	case o.Version != Package && o.Version != Snapshot:
		return nil, fmt.Errorf("the tree object has version %d, but this release knows only versions %d and %d", o.Version, Package, Snapshot)
	case o.Level > maxLevel, o.Kind == List && o.Level == 0, len(plain) > MaxObject:
		return nil, errObject
	case o.Kind == Root:
		return o, o.decodeRoot(d)
	}
	d.version = o.Version
	for d.More() {
		o.decodeItem(d)
	}
	if d.failed || o.Level > 0 && len(o.Refs) == 0 {
		return nil, errObject
	}
	return o, nil
}

// decodeItem reads the next entry or ref and adds its totals.
func (o *Object) decodeItem(d *Decoder) {
	var add Totals
	if o.Level > 0 {
		item := d.ref(o.Kind)
		o.Refs = append(o.Refs, item)
		add = item.Totals
	} else {
		e := d.Entry()
		if k := len(o.Entries); k > 0 && o.Entries[k-1].Name >= e.Name {
			d.failed = true
		}
		o.Entries = append(o.Entries, e)
		add = e.Totals()
	}
	sum, over := o.Totals.add(add)
	o.Totals, d.failed = sum, d.failed || over
}
