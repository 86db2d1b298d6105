package repository

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	maxRangeReadBytes  = 4 << 20
	maxRangeGapBytes   = 256 << 10 // reading across a gap of this many unwanted bytes is cheaper than another request
	parallelRangeReads = 4
	readTries          = 2 // retry once, because the data may have been corrupted in transit
)

// readRange downloads and decrypts the segments of a pack that hold the plaintext between two offsets.
func (r *Repository) readRange(ctx context.Context, p *pack, from, to int) (plain decryptedRange, _ error) {
	e, err := r.keys.cipherForObject(encryptedPackKind, p.header, p.size)
	if err != nil {
		return plain, err
	}
	first, end := from/segmentSize, segmentCount(to)
	for range readTries {
		sealed, err := r.remote.Get(ctx, p.objectName(), int64(e.segmentOffset(first)), int64(e.segmentOffset(end)-e.segmentOffset(first)))
		if err != nil {
			return plain, err
		}
		if plain = e.decrypt(sealed, first, end); len(plain.bad) == 0 {
			break
		}
	}
	return plain, nil
}

// groupIntoRangeReads sorts object locations, and groups those that one ranged request can read.
func groupIntoRangeReads(all []objectLocation) (spans [][]objectLocation) {
	slices.SortFunc(all, func(a, b objectLocation) int { return cmp.Or(compareOldestFirst(a.pack, b.pack), a.entry-b.entry) })
	for len(all) > 0 {
		n := 1
		for n < len(all) && all[n].pack == all[0].pack && all[n].startOffset()-all[n-1].endOffset() <= maxRangeGapBytes && all[n].endOffset()-all[0].startOffset() <= maxRangeReadBytes {
			n++
		}
		spans, all = append(spans, all[:n]), all[n:]
	}
	return spans
}

func (p decryptedRange) extractObject(at objectLocation) (o object, err error) {
	o.objectKey = at.key()
	if o.stored, err = p.plaintextBetween(at.startOffset(), at.endOffset()); err == nil && o.kind == nodeKind {
		o.refs, o.stored, err = parseTreeNode(o.stored)
	}
	return o, err
}

// readObjects calls use for each object, one at a time and in any order. It returns the objects without a readable copy, each with an error that
// names its pack, or with a *snapshotstore.MissingError if no known pack has it.
func (r *Repository) readObjects(ctx context.Context, v *remoteView, scope Scope, keys []objectKey, use func(object) error) (lost map[objectKey]error, err error) {
	lost = make(map[objectKey]error, len(keys))
	for _, k := range keys {
		lost[k] = &snapshotstore.MissingError{ID: k.id}
	}
	for nth := 0; ; nth++ {
		var next []objectLocation
		for k := range lost {
			if copies := v.findObjectCopies(scope, k); nth < len(copies) {
				next = append(next, copies[nth])
			}
		}
		if len(next) == 0 {
			return lost, v.tableStoreErr()
		}
		err := r.readObjectsAtLocations(ctx, next, func(o object, fault error) error {
			if fault == nil {
				delete(lost, o.objectKey)
				return use(o)
			}
			if nth == 0 {
				lost[o.objectKey] = fault
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
}

// readObjectsAtLocations reads the objects at the locations, and calls each for one at a time. A pack that fails to read is noted as suspect.
func (r *Repository) readObjectsAtLocations(ctx context.Context, locations []objectLocation, each func(o object, fault error) error) error {
	var mu sync.Mutex
	return inParallel(ctx, parallelRangeReads, groupIntoRangeReads(locations), func(ctx context.Context, _ int, span []objectLocation) error {
		p := span[0].pack
		plain, err := r.readRange(ctx, p, span[0].startOffset(), span[len(span)-1].endOffset())
		if err != nil && !isPermanentObjectError(err) {
			return withObjectName(p.objectName(), err)
		}
		mu.Lock()
		defer mu.Unlock()
		for _, at := range span {
			o, fault := object{objectKey: at.key()}, err
			if err == nil {
				o, fault = plain.extractObject(at)
			}
			if err := p.entries.in.err(); err != nil { // the local store of pack tables has failed, so do not mark the pack as suspect
				return err
			}
			if isDamagedOrMissing(fault) {
				r.suspects.Store(p.digest, true)
			}
			if err := each(o, withObjectName(p.objectName(), fault)); err != nil {
				return err
			}
		}
		return nil
	})
}

// readObjectsByID reads chunks or tree nodes, and returns the IDs that no pack has. The cached view may predate a backup or a Prune, so after a failure it
// refreshes the view and retries, until a refresh brings nothing new.
func (r *Repository) readObjectsByID(ctx context.Context, scope Scope, ids []tree.ID, use func(object) error) (absent []tree.ID, err error) {
	v := cmp.Or(r.view.Load(), &remoteView{})
	for again := true; ; {
		lost, err := r.readObjects(ctx, v, scope, v.objectKeysForIDs(scope, ids), use)
		if err != nil {
			return nil, err
		}
		if len(lost) == 0 {
			if r.hasNewlyFailedPacks(v) {
				_, _ = r.refreshRemoteView(ctx) // refreshing the view marks the packs that failed to read as damaged; the read itself succeeded with other copies
			}
			return nil, nil
		}
		var fault error
		ids = nil
		for k, err := range lost {
			if ids = append(ids, k.id); !errors.Is(err, snapshotstore.ErrMissing) {
				fault = err
			}
		}
		if !again {
			return ids, cmp.Or(fault, v.unreadablePackError())
		}
		old := v
		if v, err = r.refreshRemoteView(ctx); err != nil { // refreshing also marks the packs that were found damaged
			return nil, errors.Join(fault, err)
		}
		again = slices.ContainsFunc(v.objectKeysForIDs(scope, ids), func(k objectKey) bool {
			was, _ := old.packWithBestCopy(scope, k)
			now, condition := v.packWithBestCopy(scope, k)
			return now != was && condition < packDamaged
		})
	}
}

// objectKeysForIDs returns the object key for each ID. If an ID exists both as a chunk and as a tree node, it picks the kind with the better copy.
func (v *remoteView) objectKeysForIDs(scope Scope, ids []tree.ID) []objectKey {
	keys := make([]objectKey, len(ids))
	for i, id := range ids {
		keys[i] = objectKey{chunkKind, id}
		if node, asNode := v.packWithBestCopy(scope, objectKey{nodeKind, id}); node != nil {
			if _, asChunk := v.packWithBestCopy(scope, keys[i]); asNode <= asChunk {
				keys[i].kind = nodeKind
			}
		}
	}
	return keys
}
