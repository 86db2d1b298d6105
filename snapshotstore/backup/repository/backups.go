package repository

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

// BackupRef identifies a backup. All its fields are encoded in the name of the backup's record on the remote.
type BackupRef struct {
	ID       string    // 16 hexadecimal digits
	Sequence uint32    // orders backups independently of their writers' clocks
	Time     time.Time // when the backup was committed: UTC, in whole seconds
}

func (b BackupRef) objectName() string {
	return fmt.Sprintf("%s%010d-%s-%s", backupsDir, b.Sequence, b.Time.UTC().Format(timeLayout), b.ID)
}

func compareNewestFirst(a, b BackupRef) int {
	return cmp.Or(cmp.Compare(b.Sequence, a.Sequence), b.Time.Compare(a.Time), cmp.Compare(b.ID, a.ID))
}

// withoutBackups returns refs without those in drop. It compares by name, because equal times may have different time zones.
func withoutBackups(refs, drop []BackupRef) []BackupRef {
	names := set[string]{}
	for _, ref := range drop {
		names[ref.objectName()] = true
	}
	return slices.DeleteFunc(slices.Clone(refs), func(ref BackupRef) bool { return names[ref.objectName()] })
}

// Backup is the record that lists a backup's contents. It is written after all data, and depends on no other backup.
type Backup struct {
	BackupRef
	Writer string
	Items  []Item
}

// Item is one part of a backup: a set of file trees in one scope.
type Item struct {
	Scope Scope
	Roots []snapshotstore.ID
	Meta  []byte // the caller's metadata, which the repository stores without interpreting it
}

type backupDocument struct {
	Sequence uint32         `cbor:"1,keyasint"`
	Time     int64          `cbor:"2,keyasint"`
	Writer   string         `cbor:"3,keyasint"`
	Items    []itemDocument `cbor:"4,keyasint"`
}

type itemDocument struct {
	Scope Scope              `cbor:"1,keyasint"`
	Roots []snapshotstore.ID `cbor:"2,keyasint,omitempty"`
	Meta  []byte             `cbor:"3,keyasint,omitempty"`
}

func (b Backup) toDocument() backupDocument {
	doc := backupDocument{Sequence: b.Sequence, Time: b.Time.Unix(), Writer: b.Writer}
	for _, item := range b.Items {
		doc.Items = append(doc.Items, itemDocument(item))
	}
	return doc
}

func (doc backupDocument) toItems() (all []Item) {
	for _, item := range doc.Items {
		all = append(all, Item(item))
	}
	return all
}

type scopedRoot struct {
	scope Scope
	root  snapshotstore.ID
}

func treeRootsOfItems(items []Item) (roots []scopedRoot) {
	for _, item := range items {
		for _, root := range item.Roots {
			roots = append(roots, scopedRoot{item.Scope, root})
		}
	}
	return roots
}

// Backups lists the backups, newest first. It reads only their names, so it does not verify that they are authentic.
func (r *Repository) Backups(ctx context.Context) ([]BackupRef, error) {
	l, err := listRemote(ctx, r.remote, backupsDir)
	if err != nil {
		return nil, err
	}
	return l.backups, nil
}

// LastSequence returns the sequence number of the newest backup on a remote, or 0 if there is none. It needs no key.
func LastSequence(ctx context.Context, rem remote.Store) (uint32, error) {
	l, err := listRemote(ctx, rem, backupsDir)
	if err != nil || len(l.backups) == 0 {
		return 0, err
	}
	return l.backups[0].Sequence, nil
}

// Backup downloads and decrypts the record of one backup.
func (r *Repository) Backup(ctx context.Context, ref BackupRef) (Backup, error) {
	if _, ok := parseBackupName(ref.objectName()); !ok {
		return Backup{}, fmt.Errorf("%.40q is not the ID of a backup", ref.ID)
	}
	var doc backupDocument
	if err := r.downloadAndDecodeDocument(ctx, ref.objectName(), encryptedBackupKind, &doc); err != nil {
		return Backup{}, err
	}
	if doc.Sequence != ref.Sequence || doc.Time != ref.Time.Unix() {
		return Backup{}, fmt.Errorf("%s: %w: this file on the remote was renamed, or overwritten with a copy of another file", ref.objectName(), ErrDamaged)
	}
	return Backup{BackupRef: ref, Writer: doc.Writer, Items: doc.toItems()}, nil
}

// Newest returns the newest backup whose record is readable. The caller should show why newer ones were skipped.
func (r *Repository) Newest(ctx context.Context) (b Backup, skipped []error, err error) {
	refs, err := r.Backups(ctx)
	if err != nil {
		return Backup{}, nil, err
	}
	for _, ref := range refs {
		if b, err = r.Backup(ctx, ref); !isPermanentObjectError(err) {
			return b, skipped, err
		}
		skipped = append(skipped, err)
	}
	if len(skipped) > 0 {
		return Backup{}, skipped, fmt.Errorf("no backup can be read: %w", skipped[0])
	}
	return Backup{}, nil, ErrEmpty
}
