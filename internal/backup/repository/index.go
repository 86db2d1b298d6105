package repository

import (
	"context"
	"fmt"
	"slices"
	"time"
)

const (
	// indexTarget is the weight at which an index is full. A weight is about the bytes of a document.
	indexTarget = 2 << 20
	// mergeBudget is the weight of old indexes that even a backup without new data may write again.
	mergeBudget = 40 << 10
	// mergeCount is how many small indexes or packs are worth merging.
	mergeCount = 8

	tableWeight = 100
	nameWeight  = 18
)

// index saves reading the tables of many packs. Nothing is lost with it.
type index struct {
	indexRef
	packs    []*pack
	backups  []BackupRef // so that Prune notices a listing that omits one
	replaces []digest
}

type indexDocument struct {
	Packs    []packTable `cbor:"1,keyasint,omitempty"`
	Backups  []string    `cbor:"2,keyasint,omitempty"`
	Replaces []digest    `cbor:"3,keyasint,omitempty"`
}

// index shares the memory of known packs.
func (d indexDocument) index(ref indexRef, known map[digest]*pack, in *tables) (*index, error) {
	x := &index{indexRef: ref, replaces: d.Replaces}
	for _, table := range d.Packs {
		p := known[table.Digest]
		if p == nil {
			var err error
			if p, err = table.pack(in); err != nil {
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

func weightOf(entries int) int { return tableWeight + entries*entrySize }

func (x *index) weight() int {
	sum := nameWeight * (len(x.backups) + len(x.replaces))
	for _, p := range x.packs {
		sum += weightOf(p.entries.length)
	}
	return sum
}

func (v *view) indexedBackups() set[BackupRef] {
	all := set[BackupRef]{}
	for _, x := range v.indexes {
		for _, ref := range x.backups {
			all[ref] = true
		}
	}
	return all
}

// nextIndex returns an index of what no index has, which also replaces some others.
func (v *view) nextIndex(replace []*index) *index {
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
	slices.SortFunc(next.packs, oldestFirst)
	next.packs = slices.CompactFunc(next.packs, func(a, b *pack) bool { return a.digest == b.digest })
	slices.SortFunc(next.backups, newestFirst)
	next.backups = slices.Compact(next.backups)
	return next
}

// smallIndexes returns the lightest indexes that fit a budget, if they are worth merging.
func (v *view) smallIndexes(budget int) []*index {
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
	if len(small) < mergeCount {
		return nil
	}
	return small
}

// putIndex writes an index, in several objects if it is large. Only the last replaces others.
func (r *Repository) putIndex(ctx context.Context, v *view, x *index) error {
	var ref indexRef
	if len(v.indexes) > 0 {
		ref.generation = successor(v.indexes[0].generation)
	}
	put := func(doc indexDocument) error {
		if err := v.lostTables(); err != nil {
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
		if weight += weightOf(p.entries.length); weight >= indexTarget {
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

// deleteIndexes spares those that are locked.
func (r *Repository) deleteIndexes(ctx context.Context, v *view, refs []indexRef) error {
	_, err := deleteUnlocked(ctx, r, refs, func(ref indexRef) (string, time.Time) { return ref.name(), v.listed.written[ref.name()] })
	return err
}
