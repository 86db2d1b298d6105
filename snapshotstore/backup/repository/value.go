package repository

import (
	"context"
	"fmt"

	"github.com/zeebo/blake3"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// These limits apply to byte strings (values) in a backup, such as the cluster's State. A value changes in a few scattered places between two
// backups, so its chunks are much smaller than those of files. Readers do not depend on the chunk boundaries.
const (
	minByteStringChunkBytes = 2 << 10
	maxByteStringChunkBytes = 16 << 10
	chunkBoundaryBits       = 11
	byteStringTreeFanOut    = 32 // average number of children per tree node

	maxValue               = 1 << 30
	maxByteStringTreeDepth = 32
)

// nextChunkLength returns the length of the first chunk of data. It finds the boundary with a gear hash of the last 64 bytes.
func nextChunkLength(data []byte) int {
	data = data[:min(len(data), maxByteStringChunkBytes)]
	var hash uint64
	for i, c := range data {
		gear := (uint64(c) + 1) * 0x9e3779b97f4a7c15
		hash = hash<<1 + (gear^gear>>32)*0xbf58476d1ce4e5b9
		if i >= minByteStringChunkBytes && hash>>(64-chunkBoundaryBits) == 0 {
			return i + 1
		}
	}
	return len(data)
}

func objectKeyForContent(kind objectKind, content []byte) objectKey {
	k := objectKey{kind: kind}
	blake3.DeriveKey(fmt.Sprintf("isonomia remote 1 value %d", kind), content, k.id[:])
	return k
}

// splitIntoChunkTree splits a byte string into chunks and tree nodes, with the root last. The chunks are not compressed yet.
func splitIntoChunkTree(data []byte) (objects []object) {
	var level []childReference
	for len(data) > 0 {
		n := nextChunkLength(data)
		chunk := object{objectKey: objectKeyForContent(chunkKind, data[:n]), stored: data[:n]}
		objects, level, data = append(objects, chunk), append(level, childReference{chunk.objectKey, int64(n)}), data[n:]
	}
	for {
		var above []childReference
		for len(level) > 0 || above == nil {
			n := min(2, len(level))
			for n < min(len(level), 4*byteStringTreeFanOut) && level[n-1].id[0]%byteStringTreeFanOut != 0 {
				n++
			}
			node := object{objectKey: objectKeyForContent(nodeKind, appendTreeNode(nil, level[:n], nil)), refs: level[:n]}
			objects, above, level = append(objects, node), append(above, childReference{node.objectKey, totalReferencedBytes(node.refs)}), level[n:]
		}
		if level = above; len(level) == 1 {
			return objects
		}
	}
}

// AddBytes uploads a byte string, and returns the id of its root. To deduplicate well, data should be uncompressed and deterministically encoded. It
// must not change before Commit.
func (u *Upload) AddBytes(ctx context.Context, scope Scope, data []byte) (snapshotstore.ID, error) {
	if len(data) > maxValue {
		return tree.ID{}, fmt.Errorf("the part %q of the backup is too large: it has %d bytes, and the limit is %d", scope, len(data), maxValue)
	}
	objects := splitIntoChunkTree(data)
	root := objects[len(objects)-1].id
	return root, u.addTree(ctx, scopedRoot{scope, root}, func(ctx context.Context) (packsOfTree, error) {
		c := packsOfTree{set[*pack]{}, int64(len(data))}
		for _, o := range objects {
			if u.tryReuseObject(c, scope, o.objectKey) {
				continue
			}
			if o.kind == chunkKind {
				o.stored = compressor().EncodeAll(o.stored, nil)
			}
			if err := u.packMissingObjects(ctx, c, scope, o); err != nil {
				return packsOfTree{}, err
			}
		}
		u.addProgress(c.bytes, c.bytes)
		return c, nil
	})
}

// Bytes downloads a byte string that AddBytes has stored.
func (r *Repository) Bytes(ctx context.Context, scope Scope, root snapshotstore.ID) ([]byte, error) {
	level := []childReference{{objectKey: objectKey{nodeKind, root}}}
	for range maxByteStringTreeDepth {
		if len(level) == 0 || level[0].kind == chunkKind {
			return r.readAndJoinChunks(ctx, scope, level)
		}
		children := map[objectKey][]childReference{}
		err := r.readReferencedObjects(ctx, scope, level, func(o object) error {
			if children[o.objectKey] = o.refs; objectKeyForContent(nodeKind, appendTreeNode(nil, o.refs, nil)) != o.objectKey {
				return undecodableValueError(o.id)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		var below []childReference
		for _, ref := range level {
			if below = append(below, children[ref.objectKey]...); len(below) > maxValue/minByteStringChunkBytes {
				return nil, undecodableValueError(root)
			}
		}
		level = below
	}
	return nil, undecodableValueError(root)
}

func (r *Repository) readAndJoinChunks(ctx context.Context, scope Scope, chunks []childReference) ([]byte, error) {
	var size int64
	offsets := map[childReference][]int64{}
	for _, ref := range chunks {
		offsets[ref] = append(offsets[ref], size)
		if size += ref.bytes; size > maxValue {
			return nil, undecodableValueError(ref.id)
		}
	}
	value := make([]byte, size)
	err := r.readReferencedObjects(ctx, scope, chunks, func(o object) error {
		plain, err := decompressor().DecodeAll(o.stored, nil)
		if err != nil {
			return undecodableValueError(o.id)
		}
		found := childReference{objectKeyForContent(chunkKind, plain), int64(len(plain))}
		for _, offset := range offsets[found] {
			copy(value[offset:], plain)
		}
		delete(offsets, found)
		return nil
	})
	if err != nil {
		return nil, err
	}
	for unfilled := range offsets {
		return nil, undecodableValueError(unfilled.id)
	}
	return value, nil
}

func (r *Repository) readReferencedObjects(ctx context.Context, scope Scope, refs []childReference, use func(object) error) error {
	ids := make([]tree.ID, len(refs))
	for i, ref := range refs {
		ids[i] = ref.id
	}
	absent, err := r.readObjectsByID(ctx, scope, ids, use)
	if err == nil && len(absent) > 0 {
		err = fmt.Errorf("part of the backup of %q is missing from the remote (a pack file is missing): %w", scope, &snapshotstore.MissingError{ID: absent[0]})
	}
	return err
}

func undecodableValueError(id tree.ID) error {
	return fmt.Errorf("object %s: %w: this part of the backup cannot be decoded (it is not a valid chunk or list of chunks)", id, ErrDamaged)
}
