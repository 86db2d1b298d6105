package repository

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	idSize         = len(tree.ID{})
	entrySize      = idSize + lengthSize
	maxPackEntries = 32768
	maxEntry       = 1 << 20 // a stored object, and the references in it
)

// objectKind says whether an object refers to others. A pack holds one kind, so that trees can be walked without
// reading their chunks.
type objectKind byte

const (
	chunkKind objectKind = 1
	nodeKind  objectKind = 2
)

// key identifies an object in a scope. It needs the kind, because a file may have the same bytes as a directory.
type key struct {
	kind objectKind
	id   tree.ID
}

// pack describes a pack. It does not change once the pack is written.
type pack struct {
	digest  digest
	header  []byte
	size    int
	scope   Scope
	kind    objectKind
	created time.Time // a copy keeps the time of the oldest original
	entries *table    // nil until the pack is sealed
}

// entry is an object in a pack. It begins where the one before it ends.
type entry struct {
	id  tree.ID
	end uint32
}

func (p *pack) name() string { return packName(p.digest) }

// offset returns the plain bytes before an entry; for their number, those of all.
func (p *pack) offset(i int) int {
	if i == 0 {
		return 0
	}
	return int(p.entry(i - 1).end)
}

// packTable is the document at the end of a pack. Its copy in an index also has the last three fields.
type packTable struct {
	Scope   Scope      `cbor:"1,keyasint"`
	Kind    objectKind `cbor:"2,keyasint"`
	Created int64      `cbor:"3,keyasint"`
	Entries []byte     `cbor:"4,keyasint"`
	Digest  digest     `cbor:"5,keyasint,omitzero"`
	Header  []byte     `cbor:"6,keyasint,omitempty"`
	Size    int        `cbor:"7,keyasint,omitempty"`
}

func (p *pack) table() packTable {
	entries := make([]entry, p.entries.length)
	for i := range entries {
		entries[i] = p.entry(i)
	}
	return p.tableOf(entries)
}

func (p *pack) tableOf(entries []entry) packTable {
	encoded := make([]byte, 0, len(entries)*entrySize)
	var start uint32
	for _, e := range entries {
		encoded = binary.BigEndian.AppendUint32(append(encoded, e.id[:]...), e.end-start)
		start = e.end
	}
	return packTable{p.scope, p.kind, p.created.Unix(), encoded, p.digest, p.header, p.size}
}

var errTable = fmt.Errorf("%w: bad table of contents", ErrDamaged)

func (t packTable) pack(in *tables) (*pack, error) {
	count := len(t.Entries) / entrySize
	if t.Kind != chunkKind && t.Kind != nodeKind || len(t.Header) != headerSize || !validSize(t.Size) ||
		count*entrySize != len(t.Entries) || count > maxPackEntries {
		return nil, errTable
	}
	p := &pack{t.Digest, t.Header, t.Size, t.Scope, t.Kind, time.Unix(t.Created, 0), nil}
	entries := make([]entry, 0, count)
	var end uint32
	for raw := range slices.Chunk(t.Entries, entrySize) {
		length := binary.BigEndian.Uint32(raw[idSize:])
		if end += length; length == 0 || length > maxEntry || int(end) > plainSize(t.Size) {
			return nil, errTable
		}
		entries = append(entries, entry{tree.ID(raw), end})
	}
	in.store(p, entries)
	return p, nil
}

// readTable describes a pack that no index has.
func (r *Repository) readTable(ctx context.Context, d digest, size int64, in *tables) (*pack, error) {
	header, err := r.remote.Get(ctx, packName(d), 0, headerSize)
	if err != nil {
		return nil, err
	}
	p := &pack{digest: d, header: bytes.Clone(header), size: int(min(size, maxObject+1))}
	readTail := func(length int) ([]byte, error) {
		to := plainSize(p.size)
		from := max(0, to-length)
		plain, err := r.readRange(ctx, p, from, to)
		if err != nil {
			return nil, err
		}
		return plain.slice(from, to)
	}
	tail, err := readTail(segmentSize)
	if err == nil && documentSize(tail) > len(tail) {
		tail, err = readTail(documentSize(tail))
	}
	var table packTable
	if err == nil {
		err = parseDocument(tail, &table)
	}
	if err != nil {
		return nil, err
	}
	table.Digest, table.Header, table.Size = d, p.header, p.size
	return table.pack(in)
}

// reference leads from a node to an object.
type reference struct {
	key
	bytes int64 // plain bytes of the files below it
}

const (
	referenceSize = 1 + idSize + 8
	maxReferenced = 1 << 50
)

// appendNode encodes an entry of a pack of nodes. It repeats the references that are in stored, so that Prune can
// follow them after the snapshot's key is gone.
func appendNode(dst []byte, refs []reference, stored []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(refs)))
	for _, ref := range refs {
		dst = append(append(dst, byte(ref.kind)), ref.id[:]...)
		dst = binary.BigEndian.AppendUint64(dst, uint64(ref.bytes))
	}
	return append(dst, stored...)
}

var errNode = fmt.Errorf("%w: the object's list of the other backup objects that it needs cannot be decoded", ErrDamaged)

func parseNode(data []byte) (refs []reference, stored []byte, err error) {
	if len(data) < lengthSize || binary.BigEndian.Uint32(data) > uint32((len(data)-lengthSize)/referenceSize) {
		return nil, nil, errNode
	}
	refs, data = make([]reference, binary.BigEndian.Uint32(data)), data[lengthSize:]
	for i := range refs {
		kind, size := objectKind(data[0]), binary.BigEndian.Uint64(data[1+idSize:])
		if kind != chunkKind && kind != nodeKind || size > maxReferenced {
			return nil, nil, errNode
		}
		refs[i], data = reference{key{kind, tree.ID(data[1:])}, int64(size)}, data[referenceSize:]
	}
	return refs, data, nil
}

func bytesOf(refs []reference) (sum int64) {
	for _, ref := range refs {
		sum += ref.bytes
	}
	return sum
}

// object is an entry of a pack, parsed.
type object struct {
	key
	refs   []reference
	stored []byte
}
