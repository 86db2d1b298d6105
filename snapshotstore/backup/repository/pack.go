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
	idSize            = len(tree.ID{})
	entrySize         = idSize + lengthFieldSize
	maxPackEntries    = 32768
	maxPackEntryBytes = 1 << 20 // limit in bytes for one stored object, including its references
)

// objectKind distinguishes data chunks from tree nodes, which refer to other objects. A pack holds only one kind, so that trees can be walked without
// downloading chunks.
type objectKind byte

const (
	chunkKind objectKind = 1
	nodeKind  objectKind = 2
)

// objectKey identifies an object within a scope. It includes the kind, because a file's chunk may have the same bytes as a directory node.
type objectKey struct {
	kind objectKind
	id   tree.ID
}

// pack describes a pack file, which stores many small objects on the remote. It is immutable once the file is written.
type pack struct {
	digest  digest
	header  []byte
	size    int
	scope   Scope
	kind    objectKind
	created time.Time          // the creation time; a repacked pack keeps the time of its oldest source pack
	entries *packTableLocation // where the pack's table of contents is stored locally; nil until the pack is encrypted for upload
}

// packEntry locates one object in a pack. The object starts where the previous entry ends.
type packEntry struct {
	id  tree.ID
	end uint32
}

func (p *pack) objectName() string { return packName(p.digest) }

// entryOffset returns the plaintext offset of entry i. If i is the number of entries, it returns their total size.
func (p *pack) entryOffset(i int) int {
	if i == 0 {
		return 0
	}
	return int(p.entryAtIndex(i - 1).end)
}

// packTableOfContents is the table of contents at the end of a pack. The last three fields are set only in its copy in an index.
type packTableOfContents struct {
	Scope   Scope      `cbor:"1,keyasint"`
	Kind    objectKind `cbor:"2,keyasint"`
	Created int64      `cbor:"3,keyasint"`
	Entries []byte     `cbor:"4,keyasint"`
	Digest  digest     `cbor:"5,keyasint,omitzero"`
	Header  []byte     `cbor:"6,keyasint,omitempty"`
	Size    int        `cbor:"7,keyasint,omitempty"`
}

func (p *pack) tableOfContents() packTableOfContents {
	entries := make([]packEntry, p.entries.length)
	for i := range entries {
		entries[i] = p.entryAtIndex(i)
	}
	return p.tableOfContentsWithEntries(entries)
}

func (p *pack) tableOfContentsWithEntries(entries []packEntry) packTableOfContents {
	encoded := make([]byte, 0, len(entries)*entrySize)
	var start uint32
	for _, e := range entries {
		encoded = binary.BigEndian.AppendUint32(append(encoded, e.id[:]...), e.end-start)
		start = e.end
	}
	return packTableOfContents{p.scope, p.kind, p.created.Unix(), encoded, p.digest, p.header, p.size}
}

var errBadPackTable = fmt.Errorf("%w: bad table of contents", ErrDamaged)

func (t packTableOfContents) toPack(in *packTableStore) (*pack, error) {
	count := len(t.Entries) / entrySize
	if t.Kind != chunkKind && t.Kind != nodeKind || len(t.Header) != headerSize || !isValidEncryptedSize(t.Size) ||
		count*entrySize != len(t.Entries) || count > maxPackEntries {
		return nil, errBadPackTable
	}
	p := &pack{t.Digest, t.Header, t.Size, t.Scope, t.Kind, time.Unix(t.Created, 0), nil}
	entries := make([]packEntry, 0, count)
	var end uint32
	for raw := range slices.Chunk(t.Entries, entrySize) {
		length := binary.BigEndian.Uint32(raw[idSize:])
		if end += length; length == 0 || length > maxPackEntryBytes || int(end) > plaintextSize(t.Size) {
			return nil, errBadPackTable
		}
		entries = append(entries, packEntry{tree.ID(raw), end})
	}
	in.storeEntries(p, entries)
	return p, nil
}

// downloadPackTable downloads the table of contents of a pack that is in no index.
func (r *Repository) downloadPackTable(ctx context.Context, d digest, size int64, in *packTableStore) (*pack, error) {
	header, err := r.remote.Get(ctx, packName(d), 0, headerSize)
	if err != nil {
		return nil, err
	}
	p := &pack{digest: d, header: bytes.Clone(header), size: int(min(size, maxObject+1))}
	readTail := func(length int) ([]byte, error) {
		to := plaintextSize(p.size)
		from := max(0, to-length)
		plain, err := r.readRange(ctx, p, from, to)
		if err != nil {
			return nil, err
		}
		return plain.plaintextBetween(from, to)
	}
	tail, err := readTail(segmentSize)
	if err == nil && trailingDocumentSize(tail) > len(tail) {
		tail, err = readTail(trailingDocumentSize(tail))
	}
	var table packTableOfContents
	if err == nil {
		err = decodeTrailingCBOR(tail, &table)
	}
	if err != nil {
		return nil, err
	}
	table.Digest, table.Header, table.Size = d, p.header, p.size
	return table.toPack(in)
}

type childReference struct {
	objectKey
	bytes int64 // total plaintext size of the files under the child
}

const (
	referenceSize      = 1 + idSize + 8
	maxReferencedBytes = 1 << 50
)

// appendTreeNode encodes a tree node as a pack entry. It repeats the references outside the node's encrypted form, so that Prune can follow them even
// after the snapshot's key is gone.
func appendTreeNode(dst []byte, refs []childReference, stored []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(refs)))
	for _, ref := range refs {
		dst = append(append(dst, byte(ref.kind)), ref.id[:]...)
		dst = binary.BigEndian.AppendUint64(dst, uint64(ref.bytes))
	}
	return append(dst, stored...)
}

var errBadNodeReferences = fmt.Errorf("%w: the object's list of the other backup objects that it needs cannot be decoded", ErrDamaged)

func parseTreeNode(data []byte) (refs []childReference, stored []byte, err error) {
	if len(data) < lengthFieldSize || binary.BigEndian.Uint32(data) > uint32((len(data)-lengthFieldSize)/referenceSize) {
		return nil, nil, errBadNodeReferences
	}
	refs, data = make([]childReference, binary.BigEndian.Uint32(data)), data[lengthFieldSize:]
	for i := range refs {
		kind, size := objectKind(data[0]), binary.BigEndian.Uint64(data[1+idSize:])
		if kind != chunkKind && kind != nodeKind || size > maxReferencedBytes {
			return nil, nil, errBadNodeReferences
		}
		refs[i], data = childReference{objectKey{kind, tree.ID(data[1:])}, int64(size)}, data[referenceSize:]
	}
	return refs, data, nil
}

func totalReferencedBytes(refs []childReference) (sum int64) {
	for _, ref := range refs {
		sum += ref.bytes
	}
	return sum
}

// object is a chunk or tree node, as read from or written to a pack.
type object struct {
	objectKey
	refs   []childReference
	stored []byte
}
