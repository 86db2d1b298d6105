package repository

import (
	"errors"
	"maps"
	"slices"
	"time"
)

// packMergeThresholdBytes is the size below which packs are merged, so that a restore needs few requests.
const packMergeThresholdBytes = minPackBytes / 2

// prunePlan lists the packs that one Prune marks, repacks and deletes. It is computed without I/O.
type prunePlan struct {
	view  *remoteView
	due   set[digest] // packs that were marked for deletion at least a grace period ago, and before the backup records were listed
	now   time.Time
	grace time.Duration
	// newest is the time of the newest backup. A pack created after it belongs to an interrupted upload that may resume.
	newest time.Time
	// unmarked allows deleting unused packs without marking them first.
	unmarked bool
	// foreignUntil holds, for each scope, when another cluster last recorded deposits (trees kept outside any backup) in it.
	foreignUntil map[Scope]time.Time

	remove map[digest]set[*pack] // packs to delete, each with the packs that now hold its live objects
	mark   []*pack
	repack []repackJob
	needed set[digest] // packs that an index must keep listing even if they are missing
	broken set[BackupRef]
}

// repackJob lists the live objects to copy into new packs, and the old packs to mark afterwards.
type repackJob struct {
	scope   Scope
	objects []objectKey
	packs   []*pack
}

type packUsage struct {
	objects      []objectKey // the live objects whose best copy is in this pack
	bytes        int
	replacements set[*pack] // usable packs that hold the best copies of this pack's other live objects
	essential    bool       // some live object has no usable copy in another pack
}

func (v *remoteView) usageOfPack(p *pack, u *scopeLiveObjects) packUsage {
	use := packUsage{replacements: set[*pack]{}}
	for i := range p.entries.length {
		at := objectLocation{p, i}
		if !u.live.has(at.key()) {
			continue
		}
		best, condition := v.packWithBestCopy(p.scope, at.key())
		if best != p && condition == packUsable {
			use.replacements[best] = true
			continue
		}
		if use.essential = true; best == p && u.lost[at.key()] == nil {
			use.objects, use.bytes = append(use.objects, at.key()), use.bytes+at.endOffset()-at.startOffset()
		}
	}
	return use
}

// isTooNewToPrune reports whether an upload may still need the pack. It ignores times far in the future, or a wrong clock would keep a pack forever.
func (plan *prunePlan) isTooNewToPrune(p *pack) bool {
	age := plan.now.Sub(p.created)
	return age > -plan.grace && (age < plan.grace || p.created.After(plan.newest))
}

func (plan *prunePlan) planForScope(scope Scope, u *scopeLiveObjects) {
	maps.Copy(plan.broken, u.broken)
	if c := plan.view.catalogs[scope]; c != nil {
		for _, kind := range []objectKind{nodeKind, chunkKind} {
			plan.planForPacks(scope, slices.DeleteFunc(slices.Clone(c.packs), func(p *pack) bool { return p.kind != kind }), u)
		}
	}
}

func (plan *prunePlan) planForPacks(scope Scope, packs []*pack, u *scopeLiveObjects) {
	move, small := repackJob{scope: scope}, repackJob{}
	for _, p := range packs {
		use, condition := plan.view.usageOfPack(p, u), plan.view.healthOfPack(p)
		uncertain := !p.created.After(u.blind.Add(plan.grace)) // the pack may hold children of a tree node that cannot be read
		switch {
		case condition != packUsable && use.essential:
			move.objects, plan.needed[p.digest] = append(move.objects, use.objects...), true
		case uncertain || condition == packMissing:
		case plan.due[p.digest]:
			plan.remove[p.digest] = use.replacements
		case len(plan.view.listed.marks[p.digest]) > 0 || plan.isTooNewToPrune(p):
		case !use.essential && plan.unmarked:
			plan.remove[p.digest] = use.replacements
		case !use.essential:
			plan.mark = append(plan.mark, p)
		case !p.created.After(plan.foreignUntil[scope]): // do not repack: the new pack would use a key that the other cluster lacks
		case 2*use.bytes < p.entryOffset(p.entries.length):
			move.objects, move.packs = append(move.objects, use.objects...), append(move.packs, p)
		case p.size < packMergeThresholdBytes:
			small.objects, small.packs = append(small.objects, use.objects...), append(small.packs, p)
		}
	}
	if len(small.packs) >= minFilesWorthMerging {
		move.objects, move.packs = append(move.objects, small.objects...), append(move.packs, small.packs...)
	}
	if len(move.objects) > 0 {
		plan.repack = append(plan.repack, move)
	}
}

// planDeletingUnreadablePacks plans to delete the packs whose table of contents is damaged, if all kept backups are complete without them.
func (plan *prunePlan) planDeletingUnreadablePacks() {
	for d := range plan.due {
		if len(plan.broken) == 0 && errors.Is(plan.view.unreadable[packName(d)], ErrDamaged) {
			plan.remove[d] = nil
		}
	}
}

// compactedIndex returns an index that replaces the small and the outdated indexes, or nil if that would gain nothing.
func (v *remoteView) compactedIndex(needed set[digest], dropped set[BackupRef]) *packIndex {
	gone := func(p *pack) bool { return v.healthOfPack(p) == packMissing && !needed[p.digest] }
	isDropped := func(ref BackupRef) bool { return dropped[ref] }
	var replace []*packIndex
	worthwhile := len(v.unindexed) > 0 || len(v.buildNextIndex(nil).backups) > 0
	for _, x := range v.indexes {
		rest := slices.DeleteFunc(slices.Clone(x.packs), gone)
		outdated := 4*len(rest) < 3*len(x.packs) || slices.ContainsFunc(x.backups, isDropped)
		if outdated || x.estimatedBytes() < maxEstimatedIndexBytes/2 {
			replace = append(replace, x)
			worthwhile = worthwhile || outdated || len(replace) > 1
		}
	}
	next := v.buildNextIndex(replace)
	next.packs, next.backups = slices.DeleteFunc(next.packs, gone), slices.DeleteFunc(next.backups, isDropped)
	if !worthwhile {
		return nil
	}
	return next
}
