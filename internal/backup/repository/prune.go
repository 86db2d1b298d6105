package repository

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
)

// PruneResult reports what Prune has done, even if it failed.
type PruneResult struct {
	Dropped         int         // number of backups
	Marked, Deleted int         // numbers of packs
	Copied, Freed   int64       // bytes of packs
	Stored          int64       // bytes on the remote at the end
	Broken          []BackupRef // kept backups with missing objects, newest first
}

// Prune deletes the backups in drop and keeps all others. It marks the packs that are no longer needed, and deletes those that were marked at least a
// grace period ago. It reads every kept record and tree node, so run it about daily.
//
// A locked backup stays listed, and must be dropped again later. Prune deletes nothing if a kept record is unreadable, if the listing is incomplete,
// or if no complete backup would remain.
func (r *Repository) Prune(ctx context.Context, drop []BackupRef) (PruneResult, error) {
	return r.prune(ctx, drop, false)
}

// PruneFull is Prune for a remote that is too full even for a mark. It deletes unused packs at once, so no upload may run meanwhile.
func (r *Repository) PruneFull(ctx context.Context, drop []BackupRef) (PruneResult, error) {
	return r.prune(ctx, drop, true)
}

func (r *Repository) prune(ctx context.Context, drop []BackupRef, full bool) (PruneResult, error) {
	p := &pruneRun{r: r, dropped: set[BackupRef]{}, full: full}
	if err := p.makePlan(ctx, drop); err != nil {
		return p.result, fmt.Errorf("nothing was pruned: %w", err)
	}
	if err := p.deleteRecords(ctx); err != nil {
		return p.result, err
	}
	if p.result.Dropped < len(p.drop) && (r.opts.Lock == 0 || full) { // some records are locked and a mark might expire first, so plan again with those backups kept
		if err := p.makePlan(ctx, nil); err != nil {
			return p.result, err
		}
	}
	// Delete before writing, because the remote may be full.
	for _, step := range []func(context.Context) error{p.deletePacks, p.deleteMarks, p.deleteOldInventories, p.markUnused, p.repackAll, p.compactIndexes, r.RecordDeposits} {
		if err := step(ctx); full && errors.Is(err, remote.ErrFull) && p.result.Deleted == len(p.remove) { // the remaining steps only tidy up, and can wait for the next prune
			p.result.Stored = p.view.listed.bytes - p.result.Freed
			break
		} else if err != nil {
			return p.result, err
		}
	}
	return p.result, nil
}

type pruneRun struct {
	prunePlan
	r        *Repository
	earlier  *remoteListing // the listing taken before the view's own listing
	drop     []BackupRef
	written  []*pack
	full     bool
	deposits []Deposit

	mu      sync.Mutex // guards the fields below during parallel requests
	dropped set[BackupRef]
	result  PruneResult
}

func (p *pruneRun) makePlan(ctx context.Context, drop []BackupRef) error {
	// Listings are not atomic. So list three times, to see the marks before the backup records, and the records before their packs.
	first, err := p.r.viewForWriting(ctx)
	if err != nil {
		return err
	}
	if p.deposits, err = p.r.currentDeposits(ctx); err != nil { // like the records, deposits must be read between the two views
		return err
	}
	p.r.opts.Forget()
	records, err := p.r.Backups(ctx)
	if err != nil {
		return err
	}
	p.r.opts.Forget()
	v, err := p.r.viewForWriting(ctx)
	if err != nil {
		return err
	}
	p.earlier = first.listed
	p.prunePlan = prunePlan{view: v, now: p.r.opts.Now(), grace: p.r.opts.Grace, unmarked: p.full,
		due: set[digest]{}, remove: map[digest]set[*pack]{}, needed: set[digest]{}, broken: set[BackupRef]{}}
	for d, marks := range first.listed.marks {
		if age := p.now.Sub(marks[0].time).Abs(); (p.full || age >= max(p.grace, PutLock(p.r.opts.Lock))) && len(v.listed.marks[d]) > 0 {
			p.due[d] = true
		}
	}
	if err := v.checkComplete(); err != nil {
		return err
	}
	unlisted, err := p.findUnlisted(ctx, first, records)
	if err != nil {
		return err
	}
	if hidden := withoutBackups(unlisted, v.listed.backups); len(hidden) > 0 {
		return fmt.Errorf("%w: it lacks %s", ErrListing, hidden[0].name())
	}
	kept := withoutBackups(records, drop)
	p.drop = withoutBackups(records, kept)
	return p.planForKeptBackups(ctx, append(kept, unlisted...))
}

// findUnlisted returns the backups that the first view knows and that still exist, although the later listing of records omits them.
func (p *pruneRun) findUnlisted(ctx context.Context, first *remoteView, records []BackupRef) (unlisted []BackupRef, err error) {
	known := first.indexedBackups()
	for _, ref := range first.listed.backups {
		known[ref] = true
	}
	doubtful := withoutBackups(slices.Collect(maps.Keys(known)), records)
	err = inParallel(ctx, parallelRequests, doubtful, func(ctx context.Context, _ int, ref BackupRef) error {
		_, err := p.r.remote.Get(ctx, ref.name(), 0, 1)
		p.mu.Lock()
		defer p.mu.Unlock()
		if errors.Is(err, remote.ErrNotFound) {
			p.dropped[ref] = true
			return nil
		}
		unlisted = append(unlisted, ref)
		return err
	})
	return unlisted, err
}

func (p *pruneRun) planForKeptBackups(ctx context.Context, kept []BackupRef) error {
	all, unreadable, err := p.r.readBackupRoots(ctx, kept)
	if err != nil {
		return err
	}
	for _, ref := range kept {
		if err := unreadable[ref]; errors.Is(err, ErrDamaged) {
			return fmt.Errorf("%w; delete that object from the remote to discard this backup", err)
		} else if err != nil {
			return err
		}
		if ref.Time.After(p.newest) {
			p.newest = ref.Time
		}
	}
	all.addDeposits(p.deposits, p.now)
	if err := p.protectForeignDeposits(ctx, all); err != nil {
		return err
	}
	for scope := range p.view.catalogs {
		if all[scope] == nil {
			all[scope] = nil // no backup uses this scope, so all its packs are unused
		}
	}
	for scope, roots := range all {
		u, err := p.r.findUsage(ctx, p.view, scope, roots)
		if err != nil {
			return err
		}
		p.addScope(scope, u)
		if err := u.err(p.view); err != nil { // stop, because objects that were not found would look unused
			return err
		}
	}
	p.addUnreadable()
	p.result.Broken, _ = splitBroken(p.broken)
	if len(p.result.Broken) == len(kept) && len(p.drop) > 0 {
		p.r.markSuspects(ctx, p.view.listed)
		return errors.New("no complete backup would remain after pruning; make a new backup first")
	}
	return nil
}

// deleteRecords deletes the dropped backups' records, except locked ones. Their packs survive, because a mark takes effect only after a lock period.
func (p *pruneRun) deleteRecords(ctx context.Context) error {
	deleted, err := deleteUnlocked(ctx, p.r, p.drop, func(ref BackupRef) (string, time.Time) { return ref.name(), p.view.listed.written[ref.name()] })
	for _, ref := range deleted {
		p.dropped[ref] = true
		p.result.Dropped++
	}
	return err
}

// deletePacks first verifies the packs that hold the remaining copies, so that it never deletes the last good copy of an object.
func (p *pruneRun) deletePacks(ctx context.Context) error {
	verdicts := map[*pack]error{}
	for d, replacements := range p.remove {
		for other := range replacements {
			if _, verified := verdicts[other]; !verified {
				verdicts[other] = p.r.verifyPack(ctx, other)
			}
			if err := verdicts[other]; isUnreadable(err) {
				delete(p.remove, d)
			} else if err != nil {
				return err
			}
		}
	}
	deleted, err := deleteUnlocked(ctx, p.r, slices.Collect(maps.Keys(p.remove)), func(d digest) (string, time.Time) { return packName(d), time.Time{} })
	for _, d := range deleted {
		p.result.Deleted++
		p.result.Freed += p.view.listed.packs[d]
	}
	return err
}

// deleteMarks deletes only the marks of packs that an earlier Prune has deleted, so that no listing shows a pack without its mark.
func (p *pruneRun) deleteMarks(ctx context.Context) error {
	var marks []packMark
	for d := range p.due {
		if !p.earlier.hasPack(d) && !p.view.listed.hasPack(d) {
			marks = append(marks, p.view.listed.marks[d]...)
		}
	}
	_, err := deleteUnlocked(ctx, p.r, marks, func(m packMark) (string, time.Time) { return m.name(), m.time })
	return err
}

func (p *pruneRun) markUnused(ctx context.Context) error { return p.markPacks(ctx, p.mark) }

func (p *pruneRun) markPacks(ctx context.Context, packs []*pack) error {
	err := inParallel(ctx, parallelRequests, packs, func(ctx context.Context, _ int, old *pack) error {
		return p.r.putMark(ctx, old.digest, markUnused)
	})
	if err == nil {
		p.result.Marked += len(packs)
	}
	return err
}

// repackAll copies live objects into new packs. An unreadable object stays where it is; its pack is marked, but not deleted.
func (p *pruneRun) repackAll(ctx context.Context) error {
	w := p.r.newPacker(ctx, p.view)
	defer w.close()
	for _, job := range p.repack {
		_, err := p.r.readObjects(ctx, p.view, job.scope, job.objects, func(o object) error {
			from, _ := p.view.bestCopy(job.scope, o.objectKey)
			_, err := w.add(ctx, job.scope, o, from.created)
			return err
		})
		if err != nil {
			return err
		}
		if p.written, err = w.flush(ctx); err != nil {
			return err
		}
		p.result.Copied = w.uploaded.Load()
		if err := p.markPacks(ctx, job.packs); err != nil {
			return err
		}
	}
	return nil
}

func (p *pruneRun) compactIndexes(ctx context.Context) error {
	v, err := p.r.viewForWriting(ctx, p.written...)
	if err != nil {
		return err
	}
	if x := v.compactedIndex(p.needed, p.dropped); x != nil {
		if err := p.r.putIndex(ctx, v, x); err != nil {
			return err
		}
		if v, err = p.r.viewForWriting(ctx); err != nil { // refreshing the view reads the new index back
			return err
		}
	}
	useless := slices.Clone(v.replaced)
	for _, ref := range v.listed.indexes {
		if errors.Is(v.unreadable[ref.name()], ErrDamaged) {
			useless = append(useless, ref)
		}
	}
	p.result.Stored = v.listed.bytes
	return p.r.deleteIndexes(ctx, v, useless)
}
