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

// toleratedFailures is how many reads of one refresh may fail at the remote. More mean that the remote is at fault, and
// not a sector below one file.
const toleratedFailures = 2

// view is one listing of the whole remote, with the contents of its packs. It never changes.
type view struct {
	listed     *listing
	indexes    []*index
	replaced   []indexRef       // listed, but a newer index stands for them
	packs      map[digest]*pack // also those that are only in an index
	unindexed  []*pack
	suspects   set[digest]
	unreadable map[string]error // indexes and packs, by name
	catalogs   map[Scope]*catalog
	tables     *tables // the entries of the packs. Later views share them
}

// condition orders the copies of an object, the best first.
type condition int

const (
	usable  condition = iota // new backups may rely on it
	retired                  // marked, but believed intact
	damaged
	missing
)

func (v *view) condition(p *pack) condition {
	switch size, listed := v.listed.packs[p.digest]; {
	case !listed:
		return missing
	case size != int64(p.size) || v.suspects[p.digest] || v.listed.marked(p.digest, markDamaged):
		return damaged
	case len(v.listed.marks[p.digest]) > 0:
		return retired
	}
	return usable
}

// refresh lists the remote, and reads what is new on it. written are packs whose tables need no reading.
func (r *Repository) refresh(ctx context.Context, written ...*pack) (*view, error) {
	if err := r.refreshing.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer r.refreshing.Release(1)
	listed, err := list(ctx, r.remote, "")
	if err != nil {
		return nil, err
	}
	old := r.view.Load()
	if old == nil || old.tables.err() != nil {
		old = &view{tables: newTables()}
	}
	l := &loader{r: r, old: old, known: map[digest]*pack{},
		view: &view{listed: listed, packs: map[digest]*pack{}, unreadable: map[string]error{}, tables: old.tables}}
	for _, p := range written {
		if p.entries.in == l.tables {
			l.known[p.digest] = p
		}
	}
	maps.Copy(l.known, l.old.packs)
	if err := l.loadIndexes(ctx); err != nil {
		return nil, err
	}
	if err := l.loadUnindexed(ctx); err != nil {
		return nil, err
	}
	l.catalogs = catalogsOf(l.packs)
	l.suspects = r.markSuspects(ctx, listed)
	r.view.Store(l.view)
	return l.view, nil
}

// loader makes a view.
type loader struct {
	r     *Repository
	old   *view
	known map[digest]*pack

	mu sync.Mutex // guards what follows during parallel reads
	*view
	failures int
}

// note records the outcome of reading an object. It returns an error only if the refresh must end.
func (l *loader) note(ctx context.Context, name string, err error) error {
	if err = naming(name, err); err == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unreadable[name] = err
	if !isUnreadable(err) {
		if l.failures++; l.failures > toleratedFailures || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// loadIndexes goes from the newest to the oldest, so that it reads few of the replaced indexes that a lock preserves.
func (l *loader) loadIndexes(ctx context.Context) error {
	cached, replaced := map[indexRef]*index{}, set[digest]{}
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

// readIndexes enters nil for an index that cannot be read.
func (l *loader) readIndexes(ctx context.Context, refs []indexRef, into map[indexRef]*index) error {
	read := make([]*index, len(refs))
	err := inParallel(ctx, parallelRequests, refs, func(ctx context.Context, i int, ref indexRef) error {
		var doc indexDocument
		err := l.r.getDocument(ctx, ref.name(), indexEnvelope, &doc)
		if err == nil {
			read[i], err = doc.index(ref, l.known, l.tables)
		}
		return l.note(ctx, ref.name(), err)
	})
	for i, ref := range refs {
		into[ref] = read[i]
	}
	return err
}

// loadUnindexed finds the packs of interrupted uploads, and those whose index is lost.
func (l *loader) loadUnindexed(ctx context.Context) error {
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
		if read[i], err = l.r.readTable(ctx, d, l.listed.packs[d], l.tables); errors.Is(err, ErrDamaged) {
			l.r.suspects.Store(d, true)
		}
		return l.note(ctx, packName(d), err)
	})
	for _, p := range read {
		if p != nil {
			l.packs[p.digest], l.unindexed = p, append(l.unindexed, p)
		}
	}
	return err
}

// markSuspects tells all writers of the packs that failed a read although they are listed, and returns those.
func (r *Repository) markSuspects(ctx context.Context, l *listing) set[digest] {
	found, writable := set[digest]{}, !r.opts.ReadOnly
	for suspect := range r.suspects.Range {
		d := suspect.(digest)
		if !l.hasPack(d) || l.marked(d, markDamaged) {
			r.suspects.Delete(d)
			continue
		}
		found[d] = true
		writable = writable && r.putMark(ctx, d, markDamaged) == nil // else the next refresh tries again
	}
	return found
}

// hasNewSuspects reports whether a read has failed on a pack that the view holds to be usable.
func (r *Repository) hasNewSuspects(v *view) bool {
	for suspect := range r.suspects.Range {
		if p := v.packs[suspect.(digest)]; p != nil && v.condition(p) == usable {
			return true
		}
	}
	return false
}

func (r *Repository) putMark(ctx context.Context, d digest, reason markReason) error {
	return r.remote.Put(ctx, mark{d, r.opts.Now(), reason}.name(), []byte{'\n'})
}

// incomplete returns an error if the view may lack something only because a request went wrong. No backup may be judged
// by such a view.
func (v *view) incomplete() error {
	if len(v.listed.versions) == 0 && len(v.listed.backups) > 0 {
		return fmt.Errorf("%w: it lacks %s", ErrListing, versionDir)
	}
	for _, err := range v.unreadable {
		if !isUnreadable(err) {
			return err
		}
	}
	return nil
}

// unknownPack returns the error of a pack whose contents are unknown, if there is one.
func (v *view) unknownPack() error {
	for _, name := range slices.Sorted(maps.Keys(v.unreadable)) {
		if strings.HasPrefix(name, packsDir) {
			return v.unreadable[name]
		}
	}
	return nil
}

// lostTables is tables.err. The zero view has none to lose.
func (v *view) lostTables() error {
	if v.tables == nil {
		return nil
	}
	return v.tables.err()
}
