package repository

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// maxRefreshReadFailures is how many reads may fail while the remote's indexes are loaded. More failures mean that the whole remote is failing.
const maxRefreshReadFailures = 2

// remoteView is an immutable picture of the whole remote: one listing, plus the contents of each pack.
type remoteView struct {
	listed     *remoteListing
	indexes    []*packIndex
	replaced   []indexRef       // indexes that still exist, but were replaced by a newer one
	packs      map[digest]*pack // includes packs that an index names but the listing lacks
	unindexed  []*pack
	suspects   set[digest]
	unreadable map[string]error // errors of unreadable indexes and packs, by name
	catalogs   map[Scope]*packCatalog
	tables     *packTableStore // the packs' tables of contents, shared with later views
}

// packHealth says how reliable a pack is. Lower values are better.
type packHealth int

const (
	packUsable       packHealth = iota // new backups may rely on the pack
	packMarkedUnused                   // marked as unused, but believed intact
	packDamaged
	packMissing
)

func (v *remoteView) healthOfPack(p *pack) packHealth {
	switch size, listed := v.listed.packs[p.digest]; {
	case !listed:
		return packMissing
	case size != int64(p.size) || v.suspects[p.digest] || v.listed.hasUnusablePackMarker(p.digest, reasonPackDamaged):
		return packDamaged
	case len(v.listed.marks[p.digest]) > 0:
		return packMarkedUnused
	}
	return packUsable
}

// refreshRemoteView lists the remote, and reads the indexes and pack tables that are new. The tables of the packs in written are already known.
func (r *Repository) refreshRemoteView(ctx context.Context, written ...*pack) (*remoteView, error) {
	if err := r.refreshing.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer r.refreshing.Release(1)
	listed, err := listRemote(ctx, r.remote, "")
	if err != nil {
		return nil, err
	}
	old := r.view.Load()
	if old == nil || old.tables.err() != nil {
		old = &remoteView{tables: newPackTableStore()}
	}
	l := &remoteViewLoader{r: r, old: old, known: map[digest]*pack{},
		remoteView: &remoteView{listed: listed, packs: map[digest]*pack{}, unreadable: map[string]error{}, tables: old.tables}}
	for _, p := range written {
		if p.entries.in == l.tables {
			l.known[p.digest] = p
		}
	}
	maps.Copy(l.known, l.old.packs)
	if err := l.loadIndexes(ctx); err != nil {
		return nil, err
	}
	if err := l.loadUnindexedPackTables(ctx); err != nil {
		return nil, err
	}
	l.catalogs = packCatalogsByScope(l.packs)
	l.suspects = r.markFailedPacksAsDamaged(ctx, listed)
	r.view.Store(l.remoteView)
	return l.remoteView, nil
}

type remoteViewLoader struct {
	r     *Repository
	old   *remoteView
	known map[digest]*pack

	mu sync.Mutex // guards the fields below during parallel reads
	*remoteView
	failures int
}

// recordReadResult records whether reading an object failed. It returns an error only if the refresh must stop.
func (l *remoteViewLoader) recordReadResult(ctx context.Context, name string, err error) error {
	if err = withObjectName(name, err); err == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unreadable[name] = err
	if !isPermanentObjectError(err) {
		if l.failures++; l.failures > maxRefreshReadFailures || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// loadIndexes reads the indexes newest first, so that it can skip most replaced indexes, which an S3 object lock may keep from being deleted.
func (l *remoteViewLoader) loadIndexes(ctx context.Context) error {
	cached, replaced := map[indexRef]*packIndex{}, set[digest]{}
	for _, x := range l.old.indexes {
		cached[x.indexRef] = x
	}
	wasReplaced := set[indexRef]{}
	for _, ref := range l.old.replaced {
		wasReplaced[ref] = true
	}
	for i, ref := range l.listed.indexes {
		if replaced[ref.digest] {
			l.replaced = append(l.replaced, ref)
			continue
		}
		if _, tried := cached[ref]; !tried {
			ahead := []indexRef{ref}
			for _, next := range l.listed.indexes[i+1 : min(i+parallelRequests, len(l.listed.indexes))] {
				if _, tried := cached[next]; !tried && !replaced[next.digest] && !wasReplaced[next] {
					ahead = append(ahead, next)
				}
			}
			if err := l.readIndexes(ctx, ahead, cached); err != nil {
				return err
			}
		}
		if x := cached[ref]; x != nil {
			l.indexes = append(l.indexes, x)
			for _, d := range x.replaces {
				replaced[d] = true
			}
			for _, p := range x.packs {
				l.packs[p.digest] = p
			}
		}
	}
	return nil
}

// readIndexes reads indexes in parallel into the given map. An unreadable index gets a nil entry.
func (l *remoteViewLoader) readIndexes(ctx context.Context, refs []indexRef, into map[indexRef]*packIndex) error {
	read := make([]*packIndex, len(refs))
	err := inParallel(ctx, parallelRequests, refs, func(ctx context.Context, i int, ref indexRef) error {
		var doc indexDocument
		err := l.r.downloadAndDecodeDocument(ctx, ref.objectName(), encryptedIndexKind, &doc)
		if err == nil {
			read[i], err = doc.toIndex(ref, l.known, l.tables)
		}
		return l.recordReadResult(ctx, ref.objectName(), err)
	})
	for i, ref := range refs {
		into[ref] = read[i]
	}
	return err
}

// loadUnindexedPackTables reads the tables of packs that no index lists, because their upload was interrupted or their index is lost.
func (l *remoteViewLoader) loadUnindexedPackTables(ctx context.Context) error {
	var digests []digest
	for d := range l.listed.packs {
		if l.packs[d] == nil {
			digests = append(digests, d)
		}
	}
	read := make([]*pack, len(digests))
	err := inParallel(ctx, parallelRequests, digests, func(ctx context.Context, i int, d digest) (err error) {
		if read[i] = l.known[d]; read[i] != nil {
			return nil
		}
		if read[i], err = l.r.downloadPackTable(ctx, d, l.listed.packs[d], l.tables); errors.Is(err, ErrDamaged) {
			l.r.suspects.Store(d, true)
		}
		return l.recordReadResult(ctx, packName(d), err)
	})
	for _, p := range read {
		if p != nil {
			l.packs[p.digest], l.unindexed = p, append(l.unindexed, p)
		}
	}
	return err
}

// markFailedPacksAsDamaged uploads a "damaged" mark for each listed pack that failed a read, so that all writers avoid it. It returns those packs.
func (r *Repository) markFailedPacksAsDamaged(ctx context.Context, l *remoteListing) set[digest] {
	found, writable := set[digest]{}, !r.opts.ReadOnly
	for suspect := range r.suspects.Range {
		d := suspect.(digest)
		if !l.hasPack(d) || l.hasUnusablePackMarker(d, reasonPackDamaged) {
			r.suspects.Delete(d)
			continue
		}
		found[d] = true
		writable = writable && r.uploadUnusablePackMarker(ctx, d, reasonPackDamaged) == nil // if uploading a marker fails, the next refresh tries again
	}
	return found
}

func (r *Repository) hasNewlyFailedPacks(v *remoteView) bool {
	for suspect := range r.suspects.Range {
		if p := v.packs[suspect.(digest)]; p != nil && v.healthOfPack(p) == packUsable {
			return true
		}
	}
	return false
}

func (r *Repository) uploadUnusablePackMarker(ctx context.Context, d digest, reason packExclusionReason) error {
	return r.remote.Put(ctx, unusablePackMarker{d, r.opts.Now(), reason}.objectName(), []byte{'\n'})
}

// checkFullyLoaded returns an error if a failed request may have left the view incomplete. Such a view must not be used to declare a backup broken.
func (v *remoteView) checkFullyLoaded() error {
	if len(v.listed.versions) == 0 && len(v.listed.backups) > 0 {
		return fmt.Errorf("%w: it lacks %s", ErrListing, versionDir)
	}
	for _, err := range v.unreadable {
		if !isPermanentObjectError(err) {
			return err
		}
	}
	return nil
}

// unreadablePackError returns the error of a pack whose table of contents could not be read, or nil if there is no such pack.
func (v *remoteView) unreadablePackError() error {
	for _, name := range slices.Sorted(maps.Keys(v.unreadable)) {
		if strings.HasPrefix(name, packsDir) {
			return v.unreadable[name]
		}
	}
	return nil
}

// tableStoreErr returns the error of the view's pack table store, or nil for the zero view, which has no store.
func (v *remoteView) tableStoreErr() error {
	if v.tables == nil {
		return nil
	}
	return v.tables.err()
}
