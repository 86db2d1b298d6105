package repository

import (
	"context"
	"fmt"
	"slices"
	"time"
)

const (
	// maxEstimatedIndexBytes is the estimated encoded size, in bytes, at which an index file is full.
	maxEstimatedIndexBytes = 2 << 20
	// maxIndexBytesToMerge is the estimated total size in bytes of old index files that a backup may merge, even if it has no new data.
	maxIndexBytesToMerge = 40 << 10
	// minFilesWorthMerging is the smallest number of small indexes or packs that is worth merging.
	minFilesWorthMerging = 8

	estimatedIndexBytesPerPack = 100
	indexWeightPerName         = 18
)

// packIndex holds copies of many packs' tables of contents, so that these need not be read one by one. Losing an index loses no data.
type packIndex struct {
	indexRef
	packs    []*pack
	backups  []BackupRef // the backups that existed when the index was written, so that Prune notices a listing that omits one
	replaces []digest
}

type indexDocument struct {
	Packs    []packTableOfContents `cbor:"1,keyasint,omitempty"`
	Backups  []string              `cbor:"2,keyasint,omitempty"`
	Replaces []digest              `cbor:"3,keyasint,omitempty"`
}

// toIndex converts a decoded document to an index. It reuses the packs in known, to save memory.
func (d indexDocument) toIndex(ref indexRef, known map[digest]*pack, in *packTableStore) (*packIndex, error) {
	x := &packIndex{indexRef: ref, replaces: d.Replaces}
	for _, table := range d.Packs {
		p := known[table.Digest]
		if p == nil {
			var err error
			if p, err = table.toPack(in); err != nil {
				return nil, err
			}
		}
		x.packs = append(x.packs, p)
	}
	for _, name := range d.Backups {
		backup, ok := parseBackupName(name)
		if !ok {
			return nil, fmt.Errorf("%w: bad name %.80q", ErrDamaged, name)
		}
		x.backups = append(x.backups, backup)
	}
	return x, nil
}

func estimatedPackTableBytes(entries int) int { return estimatedIndexBytesPerPack + entries*entrySize }

func (x *packIndex) estimatedBytes() int {
	sum := indexWeightPerName * (len(x.backups) + len(x.replaces))
	for _, p := range x.packs {
		sum += estimatedPackTableBytes(p.entries.length)
	}
	return sum
}

func (v *remoteView) indexedBackups() set[BackupRef] {
	all := set[BackupRef]{}
	for _, x := range v.indexes {
		for _, ref := range x.backups {
			all[ref] = true
		}
	}
	return all
}

// buildNextIndex returns a new index with all packs and backups that are not indexed yet, plus the contents of the indexes that it replaces.
func (v *remoteView) buildNextIndex(replace []*packIndex) *packIndex {
	next := &packIndex{packs: slices.Clone(v.unindexed)}
	indexed := v.indexedBackups()
	for _, ref := range v.listed.backups {
		if !indexed[ref] {
			next.backups = append(next.backups, ref)
		}
	}
	lingering := set[digest]{}
	for _, ref := range v.replaced {
		lingering[ref.digest] = true
	}
	for _, x := range replace {
		next.packs, next.backups = append(next.packs, x.packs...), append(next.backups, x.backups...)
		next.replaces = append(next.replaces, x.digest)
		for _, d := range x.replaces {
			if lingering[d] {
				next.replaces = append(next.replaces, d)
			}
		}
	}
	slices.SortFunc(next.packs, compareOldestFirst)
	next.packs = slices.CompactFunc(next.packs, func(a, b *pack) bool { return a.digest == b.digest })
	slices.SortFunc(next.backups, compareNewestFirst)
	next.backups = slices.Compact(next.backups)
	return next
}

// smallIndexesToMerge returns the smallest index files that together fit in budget bytes, or nil if there are too few to be worth merging.
func (v *remoteView) smallIndexesToMerge(budget int) []*packIndex {
	weights := map[*packIndex]int{}
	for _, x := range v.indexes {
		weights[x] = x.estimatedBytes()
	}
	var small []*packIndex
	for _, x := range slices.SortedFunc(slices.Values(v.indexes), func(a, b *packIndex) int { return weights[a] - weights[b] }) {
		if budget -= weights[x]; budget >= 0 {
			small = append(small, x)
		}
	}
	if len(small) < minFilesWorthMerging {
		return nil
	}
	return small
}

// putIndex uploads an index, split into several objects if it is large. Only the last object names the indexes that it replaces.
func (r *Repository) putIndex(ctx context.Context, v *remoteView, x *packIndex) error {
	var ref indexRef
	if len(v.indexes) > 0 {
		ref.generation = saturatingIncrement(v.indexes[0].generation)
	}
	put := func(doc indexDocument) error {
		if err := v.tableStoreErr(); err != nil {
			return err
		}
		sealed, err := r.keys.encryptObject(encryptedIndexKind, nil, doc)
		if err != nil {
			return err
		}
		ref.digest = digestOf(sealed)
		return r.remote.Put(ctx, ref.objectName(), sealed)
	}
	var doc indexDocument
	weight := 0
	for _, p := range x.packs {
		doc.Packs = append(doc.Packs, p.tableOfContents())
		if weight += estimatedPackTableBytes(p.entries.length); weight >= maxEstimatedIndexBytes {
			if err := put(doc); err != nil {
				return err
			}
			doc.Packs, weight = nil, 0
		}
	}
	for _, backup := range x.backups {
		doc.Backups = append(doc.Backups, backup.objectName())
	}
	doc.Replaces = x.replaces
	return put(doc)
}

// deleteIndexes deletes the given indexes, except for those under an object lock.
func (r *Repository) deleteIndexes(ctx context.Context, v *remoteView, refs []indexRef) error {
	_, err := deleteUnlockedObjects(ctx, r, refs, func(ref indexRef) (string, time.Time) { return ref.objectName(), v.listed.written[ref.objectName()] })
	return err
}
