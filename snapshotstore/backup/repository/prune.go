package repository

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

// PruneResult reports what Prune has done, even if it failed.
type PruneResult struct {
	Dropped         int         // the number of backups deleted
	Marked, Deleted int         // the numbers of packs marked for deletion, and deleted
	Copied, Freed   int64       // the bytes of packs written by repacking, and of packs deleted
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

// PruneFull is Prune for a remote too full to store even a marker file. It deletes unused packs at once, so no upload may run meanwhile.
func (r *Repository) PruneFull(ctx context.Context, drop []BackupRef) (PruneResult, error) {
	return r.prune(ctx, drop, true)
}

func (r *Repository) prune(ctx context.Context, drop []BackupRef, full bool) (PruneResult, error) {
	p := &pruneRun{r: r, dropped: set[BackupRef]{}, full: full}
	if err := p.makePrunePlan(ctx, drop); err != nil {
		return p.result, fmt.Errorf("nothing was pruned: %w", err)
	}
	if err := p.deleteDroppedBackupRecords(ctx); err != nil {
		return p.result, err
	}
	if p.result.Dropped < len(p.drop) && (r.opts.Lock == 0 || full) { // some backup records are locked, and could outlast a pack's deletion marker, so plan again with those backups kept
		if err := p.makePrunePlan(ctx, nil); err != nil {
			return p.result, err
		}
	}
	// Delete before writing, because the remote may be full.
	for _, step := range []func(context.Context) error{p.deletePacks, p.deleteMarkersOfDeletedPacks, p.deleteOldInventories, p.markUnusedPacks, p.repackLiveObjects, p.compactIndexes, r.RecordDeposits} {
		if err := step(ctx); full && errors.Is(err, remote.ErrFull) && p.result.Deleted == len(p.remove) { // the remote is still full, but the remaining steps only tidy up, and can wait for the next prune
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
	earlier  *remoteListing // a listing of the remote taken before the one that the plan's view is based on
	drop     []BackupRef
	written  []*pack
	full     bool
	deposits []Deposit

	mu      sync.Mutex // guards the fields below during parallel requests
	dropped set[BackupRef]
	result  PruneResult
}

func (p *pruneRun) makePrunePlan(ctx context.Context, drop []BackupRef) error {
	// Listings are not atomic. So list three times, to see the packs' deletion markers before the backup records, and the records before their packs.
	first, err := p.r.refreshViewForWriting(ctx)
	if err != nil {
		return err
	}
	if p.deposits, err = p.r.treesKeptOutsideBackups(ctx); err != nil { // like the backup records, the deposits must be read between the first and the last listing of the remote
		return err
	}
	p.r.opts.Forget()
	records, err := p.r.Backups(ctx)
	if err != nil {
		return err
	}
	p.r.opts.Forget()
	v, err := p.r.refreshViewForWriting(ctx)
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
	if err := v.checkFullyLoaded(); err != nil {
		return err
	}
	unlisted, err := p.findBackupsMissingFromListing(ctx, first, records)
	if err != nil {
		return err
	}
	if hidden := withoutBackups(unlisted, v.listed.backups); len(hidden) > 0 {
		return fmt.Errorf("%w: it lacks %s", ErrListing, hidden[0].objectName())
	}
	kept := withoutBackups(records, drop)
	p.drop = withoutBackups(records, kept)
	return p.planForKeptBackups(ctx, append(kept, unlisted...))
}

// findBackupsMissingFromListing returns the backups that were seen in the first listing and still exist, although the later listing of backup records omits them.
func (p *pruneRun) findBackupsMissingFromListing(ctx context.Context, first *remoteView, records []BackupRef) (unlisted []BackupRef, err error) {
	known := first.indexedBackups()
	for _, ref := range first.listed.backups {
		known[ref] = true
	}
	doubtful := withoutBackups(slices.Collect(maps.Keys(known)), records)
	err = inParallel(ctx, parallelRequests, doubtful, func(ctx context.Context, _ int, ref BackupRef) error {
		_, err := p.r.remote.Get(ctx, ref.objectName(), 0, 1)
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
	all.addDepositedTrees(p.deposits, p.now)
	if err := p.keepOtherClustersDeposits(ctx, all); err != nil {
		return err
	}
	for scope := range p.view.catalogs {
		if all[scope] == nil {
			all[scope] = nil // no backup uses this scope, so all its packs are unused
		}
	}
	for scope, roots := range all {
		u, err := p.r.findLiveObjects(ctx, p.view, scope, roots)
		if err != nil {
			return err
		}
		p.planForScope(scope, u)
		if err := u.err(p.view); err != nil { // stop, because objects that were not found would look unused
			return err
		}
	}
	p.planDeletingUnreadablePacks()
	p.result.Broken, _ = splitBrokenBackupsAndDeposits(p.broken)
	if len(p.result.Broken) == len(kept) && len(p.drop) > 0 {
		p.r.markFailedPacksAsDamaged(ctx, p.view.listed)
		return errors.New("no complete backup would remain after pruning; make a new backup first")
	}
	return nil
}

// deleteDroppedBackupRecords deletes the dropped backups' records, except locked ones. Their packs survive: a pack is deleted only a lock period after marking.
func (p *pruneRun) deleteDroppedBackupRecords(ctx context.Context) error {
	deleted, err := deleteUnlockedObjects(ctx, p.r, p.drop, func(ref BackupRef) (string, time.Time) {
		return ref.objectName(), p.view.listed.written[ref.objectName()]
	})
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
			if err := verdicts[other]; isPermanentObjectError(err) {
				delete(p.remove, d)
			} else if err != nil {
				return err
			}
		}
	}
	deleted, err := deleteUnlockedObjects(ctx, p.r, slices.Collect(maps.Keys(p.remove)), func(d digest) (string, time.Time) { return packName(d), time.Time{} })
	for _, d := range deleted {
		p.result.Deleted++
		p.result.Freed += p.view.listed.packs[d]
	}
	return err
}

// deleteMarkersOfDeletedPacks deletes the marker objects of packs that an earlier Prune deleted, so that no listing shows a marked pack without its marker.
func (p *pruneRun) deleteMarkersOfDeletedPacks(ctx context.Context) error {
	var marks []unusablePackMarker
	for d := range p.due {
		if !p.earlier.hasPack(d) && !p.view.listed.hasPack(d) {
			marks = append(marks, p.view.listed.marks[d]...)
		}
	}
	_, err := deleteUnlockedObjects(ctx, p.r, marks, func(m unusablePackMarker) (string, time.Time) { return m.objectName(), m.time })
	return err
}

func (p *pruneRun) markUnusedPacks(ctx context.Context) error {
	return p.markPacksForDeletion(ctx, p.mark)
}

func (p *pruneRun) markPacksForDeletion(ctx context.Context, packs []*pack) error {
	err := inParallel(ctx, parallelRequests, packs, func(ctx context.Context, _ int, old *pack) error {
		return p.r.uploadUnusablePackMarker(ctx, old.digest, reasonPackUnused)
	})
	if err == nil {
		p.result.Marked += len(packs)
	}
	return err
}

// repackLiveObjects copies live objects into new packs. An unreadable object stays where it is; its pack is marked, but not deleted.
func (p *pruneRun) repackLiveObjects(ctx context.Context) error {
	w := p.r.newPackWriter(ctx, p.view)
	defer w.close()
	for _, job := range p.repack {
		_, err := p.r.readObjects(ctx, p.view, job.scope, job.objects, func(o object) error {
			from, _ := p.view.packWithBestCopy(job.scope, o.objectKey)
			_, err := w.addObject(ctx, job.scope, o, from.created)
			return err
		})
		if err != nil {
			return err
		}
		if p.written, err = w.flush(ctx); err != nil {
			return err
		}
		p.result.Copied = w.uploaded.Load()
		if err := p.markPacksForDeletion(ctx, job.packs); err != nil {
			return err
		}
	}
	return nil
}

func (p *pruneRun) compactIndexes(ctx context.Context) error {
	v, err := p.r.refreshViewForWriting(ctx, p.written...)
	if err != nil {
		return err
	}
	if x := v.compactedIndex(p.needed, p.dropped); x != nil {
		if err := p.r.putIndex(ctx, v, x); err != nil {
			return err
		}
		if v, err = p.r.refreshViewForWriting(ctx); err != nil { // refreshing the view of the remote downloads the new index, which verifies it
			return err
		}
	}
	useless := slices.Clone(v.replaced)
	for _, ref := range v.listed.indexes {
		if errors.Is(v.unreadable[ref.objectName()], ErrDamaged) {
			useless = append(useless, ref)
		}
	}
	p.result.Stored = v.listed.bytes
	return p.r.deleteIndexes(ctx, v, useless)
}
