package tree

import "encoding/binary"

// Decoder reads encoded values. After any non-canonical input it is in the failed state, and returns zero values.
type Decoder struct {
	rest    []byte
	version Version // of entries
	failed  bool
}

// NewDecoder returns a Decoder of raw, in which entries are of that version.
func NewDecoder(raw []byte, version Version) *Decoder { return &Decoder{rest: raw, version: version} }

// More reports whether there is more to read.
func (d *Decoder) More() bool { return len(d.rest) > 0 && !d.failed }

// Failed reports whether something could not be read.
func (d *Decoder) Failed() bool { return d.failed }

// Fail puts the Decoder in the failed state. The caller uses it for an invalid value.
func (d *Decoder) Fail() { d.failed = true }

func (d *Decoder) take(n uint64) []byte {
	if d.failed || n > uint64(len(d.rest)) {
		d.failed = true
		return nil
	}
	out := d.rest[:n]
	d.rest = d.rest[n:]
	return out
}

// Byte reads one byte.
func (d *Decoder) Byte() byte {
	if b := d.take(1); b != nil {
		return b[0]
	}
	return 0
}

// Uint reads an unsigned varint in its shortest form.
func (d *Decoder) Uint() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 || n > 1 && d.rest[n-1] == 0 {
		d.failed = true
		return 0
	}
	d.take(uint64(n))
	return v
}

func (d *Decoder) uint32() uint32 {
	v := d.Uint()
	d.failed = d.failed || v > 1<<32-1
	return uint32(v)
}

// ID reads the bytes of an ID.
func (d *Decoder) ID() (id ID) {
	copy(id[:], d.take(uint64(len(id))))
	return id
}

// String reads a text that AppendString wrote.
func (d *Decoder) String() string { return string(d.take(d.Uint())) }

// Time reads a moment that AppendTime wrote.
func (d *Decoder) Time() Time {
	v := d.Uint()
	t := Time{Sec: int64(v>>1) ^ -int64(v&1), Nsec: d.uint32()}
	d.failed = d.failed || t.Nsec >= 1e9
	return t
}

func (d *Decoder) dirRef() (r Ref) {
	r.Entries, r.Files, r.Bytes = d.Uint(), d.Uint(), d.Uint()
	r.ID = d.ID()
	return r
}

func (d *Decoder) ref(kind ObjectKind) Ref {
	r := Ref{ID: d.ID()}
	if kind == Directory {
		r.Entries, r.Files = d.Uint(), d.Uint()
	}
	r.Bytes = d.Uint()
	return r
}

func (d *Decoder) meta(m *Meta) {
	m.UID, m.GID, m.Time = d.uint32(), d.uint32(), d.Time()
	last := ""
	for range min(d.Uint(), uint64(len(d.rest))) {
		x := Xattr{d.String(), d.String()}
		if d.failed || x.Name <= last || !KeptXattr(x.Name) {
			d.failed = true
			return
		}
		last = x.Name
		m.Xattrs = append(m.Xattrs, x)
	}
	d.failed = d.failed || CheckXattrs(m.Xattrs) != nil
}

// Entry reads an entry that AppendEntry wrote.
func (d *Decoder) Entry() Entry {
	e := Entry{Kind: Kind(d.Byte())}
	mode := d.Uint()
	e.Mode = uint32(min(mode, 1<<31))
	if d.version == Snapshot {
		d.meta(&e.Meta)
	}
	e.Name = d.String()
	if d.failed || CheckName(e.Name) != nil {
		d.failed = true
		return e
	}
	if d.version == Snapshot {
		d.snapshotEntry(&e)
	} else {
		d.packageEntry(&e)
	}
	return e
}

// packageEntry reads what follows the name in a package.
func (d *Decoder) packageEntry(e *Entry) {
	switch {
	case e.Kind == Dir && e.Mode == ModeDir:
		e.Dir = d.dirRef()
	case e.Kind == File && (e.Mode == ModeFile || e.Mode == ModeExec):
		d.file(e)
	case e.Kind == Symlink && e.Mode == ModeSymlink:
		// Whether the link leaves the tree depends on its depth, so directory.Writer checks that.
		e.Target = d.String()
		d.failed = d.failed || CheckTarget(e.Target, MaxTarget) != nil
	default:
		d.failed = true
	}
}

// snapshotEntry reads what follows the name in a snapshot.
func (d *Decoder) snapshotEntry(e *Entry) {
	d.failed = d.failed || e.Mode > ModeBits
	switch e.Kind {
	case Dir:
		e.Dir = d.dirRef()
	case File:
		d.file(e)
	case Symlink:
		e.Target = d.String()
		d.failed = d.failed || !GoodTarget(e.Target)
	case HardLink:
		e.Target = d.String()
		d.failed = d.failed || !GoodPath(e.Target)
	case Fifo:
	default:
		d.failed = true
	}
}

// file reads the content of a file's entry: its refs must add up to its size.
func (d *Decoder) file(e *Entry) {
	e.Size = d.Uint()
	level, n := d.Uint(), d.Uint()
	if d.failed || level > maxLevel || n > maxDirect || level > 0 && n == 0 {
		d.failed = true
		return
	}
	e.Level = int(level)
	var sum uint64
	for range n {
		part := d.ref(List)
		hole := d.version == Snapshot && part.ID.IsZero()
		if part.Bytes == 0 || e.Level == 0 && part.Bytes > MaxChunk && !hole || sum+part.Bytes < sum {
			d.failed = true
			return
		}
		sum += part.Bytes
		e.Refs = append(e.Refs, part)
	}
	d.failed = d.failed || sum != e.Size
}
