package repository

import (
	"context"
	"fmt"
	"slices"
	"time"
)

const (
	// maxIndexWeight is the weight at which an index is full. A weight approximates the encoded size in bytes.
	maxIndexWeight = 2 << 20
	// indexMergeBudget is the total weight of old indexes that a backup may rewrite in order to merge them, even if it has no new data.
	indexMergeBudget = 40 << 10
	// minMergeCount is the smallest number of small indexes or packs that is worth merging.
	minMergeCount = 8

	indexWeightPerPack = 100
	indexWeightPerName = 18
)

// index holds copies of many packs' tables of contents, so that these need not be read one by one. Losing an index loses no data.
type index struct {
	indexRef
	packs    []*pack
	backups  []BackupRef // lets Prune notice a listing that omits a backup
	replaces []digest
}

type indexDocument struct {
	Packs    []packTable `cbor:"1,keyasint,omitempty"`
	Backups  []string    `cbor:"2,keyasint,omitempty"`
	Replaces []digest    `cbor:"3,keyasint,omitempty"`
}

// toIndex converts a decoded document to an index. It reuses the packs in known, to save memory.
func (d indexDocument) toIndex(ref indexRef, known map[digest]*pack, in *packTableStore) (*index, error) {
	x := &index{indexRef: ref, replaces: d.Replaces}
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

func packTableWeight(entries int) int { return indexWeightPerPack + entries*entrySize }

func (x *index) weight() int {
	sum := indexWeightPerName * (len(x.backups) + len(x.replaces))
	for _, p := range x.packs {
		sum += packTableWeight(p.entries.length)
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

// nextIndex returns a new index with all packs and backups that are not indexed yet, plus the contents of the indexes that it replaces.
func (v *remoteView) nextIndex(replace []*index) *index {
	next := &index{packs: slices.Clone(v.unindexed)}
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

// smallIndexes returns the smallest indexes whose total weight fits the budget, or nil if there are too few to be worth merging.
func (v *remoteView) smallIndexes(budget int) []*index {
	weights := map[*index]int{}
	for _, x := range v.indexes {
		weights[x] = x.weight()
	}
	var small []*index
	for _, x := range slices.SortedFunc(slices.Values(v.indexes), func(a, b *index) int { return weights[a] - weights[b] }) {
		if budget -= weights[x]; budget >= 0 {
			small = append(small, x)
		}
	}
	if len(small) < minMergeCount {
		return nil
	}
	return small
}

// putIndex uploads an index, split into several objects if it is large. Only the last object names the indexes that it replaces.
func (r *Repository) putIndex(ctx context.Context, v *remoteView, x *index) error {
	var ref indexRef
	if len(v.indexes) > 0 {
		ref.generation = saturatingIncrement(v.indexes[0].generation)
	}
	put := func(doc indexDocument) error {
		if err := v.tableStoreErr(); err != nil {
			return err
		}
		sealed, err := r.keys.seal(indexEnvelope, nil, doc)
		if err != nil {
			return err
		}
		ref.digest = digestOf(sealed)
		return r.remote.Put(ctx, ref.name(), sealed)
	}
	var doc indexDocument
	weight := 0
	for _, p := range x.packs {
		doc.Packs = append(doc.Packs, p.table())
		if weight += packTableWeight(p.entries.length); weight >= maxIndexWeight {
			if err := put(doc); err != nil {
				return err
			}
			doc.Packs, weight = nil, 0
		}
	}
	for _, backup := range x.backups {
		doc.Backups = append(doc.Backups, backup.name())
	}
	doc.Replaces = x.replaces
	return put(doc)
}

// deleteIndexes deletes the given indexes, except for those under an object lock.
func (r *Repository) deleteIndexes(ctx context.Context, v *remoteView, refs []indexRef) error {
	_, err := deleteUnlocked(ctx, r, refs, func(ref indexRef) (string, time.Time) { return ref.name(), v.listed.written[ref.name()] })
	return err
}
