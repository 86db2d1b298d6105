package repository

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"
)

// An inventory is a file on the remote that lists one cluster's deposits (trees kept outside any backup), so that no later cluster prunes them.

// inventoryFileRef identifies an inventory file. For each writing cluster, only the inventory with the highest sequence number is valid.
type inventoryFileRef struct {
	depositor digest
	sequence  uint32
	digest    digest
}

func (x inventoryFileRef) objectName() string {
	return fmt.Sprintf("%s%010d-%s-%s", depositsDir, x.sequence, x.depositor, x.digest)
}

// Inventory lists the deposits (file trees outside any backup) that the remote keeps for a cluster that wrote to it earlier.
type Inventory struct {
	Items []Item
	ref   inventoryFileRef
	time  time.Time
}

func (r *Repository) writerClusterDigest() digest { return digestOf([]byte(r.opts.Depositor)) }

func (l *remoteListing) newestInventoryPerCluster() map[digest]inventoryFileRef {
	current := map[digest]inventoryFileRef{}
	for _, ref := range l.inventories {
		if ref.sequence >= current[ref.depositor].sequence {
			current[ref.depositor] = ref
		}
	}
	return current
}

func (r *Repository) readInventory(ctx context.Context, ref inventoryFileRef) (Inventory, error) {
	var doc backupDocument
	if err := r.downloadAndDecodeDocument(ctx, ref.objectName(), inventoryEnvelope, &doc); err != nil {
		return Inventory{}, err
	}
	if doc.Sequence != ref.sequence || doc.Writer != ref.depositor.String() {
		return Inventory{}, fmt.Errorf("%s: %w: this file on the remote was renamed, or overwritten with a copy of another file", ref.objectName(), ErrDamaged)
	}
	return Inventory{Items: doc.toItems(), ref: ref, time: time.Unix(doc.Time, 0)}, nil
}

func (r *Repository) replaceInventory(ctx context.Context, old inventoryFileRef, items []Item) error {
	next := inventoryFileRef{depositor: old.depositor, sequence: saturatingIncrement(old.sequence)}
	content := Backup{BackupRef{Sequence: next.sequence, Time: r.opts.Now()}, next.depositor.String(), items}
	sealed, err := r.keys.encryptObject(inventoryEnvelope, nil, content.toDocument())
	if err != nil {
		return err
	}
	next.digest = digestOf(sealed)
	return r.uploadAndReadBack(ctx, next.objectName(), sealed)
}

// RecordDeposits writes this cluster's list of deposits (trees kept outside any backup), as Options.Deposits returns it, to the remote.
func (r *Repository) RecordDeposits(ctx context.Context) error {
	if err := r.recording.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.recording.Release(1)
	deposits, err := r.treesKeptOutsideBackups(ctx)
	if err != nil {
		return err
	}
	var items []Item
	for _, d := range deposits {
		items = append(items, Item{Scope: d.Scope, Roots: d.Roots, Meta: d.Meta})
	}
	l, err := listRemote(ctx, r.remote, depositsDir)
	if err != nil {
		return err
	}
	ref, exists := l.newestInventoryPerCluster()[r.writerClusterDigest()]
	var recorded Inventory
	if exists {
		recorded, err = r.readInventory(ctx, ref)
	}
	switch {
	case err != nil && !isPermanentObjectError(err):
		return err
	case err == nil && reflect.DeepEqual(recorded.Items, items):
		return nil
	}
	ref.depositor = r.writerClusterDigest()
	return r.replaceInventory(ctx, ref, items)
}

// ForeignInventories returns the non-empty lists of deposits (trees kept outside any backup) that other clusters wrote to the remote.
func (r *Repository) ForeignInventories(ctx context.Context) (all []Inventory, _ error) {
	l, err := listRemote(ctx, r.remote, depositsDir)
	if err != nil {
		return nil, err
	}
	current := l.newestInventoryPerCluster()
	delete(current, r.writerClusterDigest())
	for _, depositor := range slices.SortedFunc(maps.Keys(current), digest.compare) {
		switch inv, err := r.readInventory(ctx, current[depositor]); {
		case errors.Is(err, ErrDamaged):
			return nil, fmt.Errorf("%w; that object lists the snapshots of a former writer (a cluster that used this remote earlier); to discard those snapshots, delete the object from the remote", err)
		case err != nil:
			return nil, err
		case len(inv.Items) > 0:
			all = append(all, inv)
		}
	}
	return all, nil
}

// GiveUp lets Prune delete the trees that another cluster deposited. It writes a new, empty inventory, because the old one may be locked.
func (r *Repository) GiveUp(ctx context.Context, inv Inventory) error {
	return r.replaceInventory(ctx, inv.ref, nil)
}

// keepOtherClustersDeposits adds other clusters' deposits (trees stored outside any backup) to the trees that Prune must keep.
func (p *pruneRun) keepOtherClustersDeposits(ctx context.Context, all backupsByRoot) error {
	inventories, err := p.r.ForeignInventories(ctx)
	p.foreignUntil = map[Scope]time.Time{}
	for _, inv := range inventories {
		all.add(&BackupRef{ID: depositIDPrefix + inv.ref.objectName(), Time: inv.time}, inv.Items)
		for _, item := range inv.Items {
			if inv.time.After(p.foreignUntil[item.Scope]) {
				p.foreignUntil[item.Scope] = inv.time
			}
		}
	}
	return err
}

func (p *pruneRun) deleteOldInventories(ctx context.Context) error {
	l := p.view.listed
	current := l.newestInventoryPerCluster()
	old := slices.DeleteFunc(slices.Clone(l.inventories), func(ref inventoryFileRef) bool { return current[ref.depositor] == ref })
	_, err := deleteUnlockedObjects(ctx, p.r, old, func(ref inventoryFileRef) (string, time.Time) { return ref.objectName(), l.written[ref.objectName()] })
	return err
}
