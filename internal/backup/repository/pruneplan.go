package repository

import (
	"errors"
	"maps"
	"slices"
	"time"
)

// smallPack is the size below which packs are merged, so that a restore needs few requests.
const smallPack = minPack / 2

// prunePlan is what one Prune does to packs. It is decided without I/O.
type prunePlan struct {
	view  *view
	due   set[digest] // marked a grace time ago, and before the records were listed
	now   time.Time
	grace time.Duration
	// newest is the time of the newest backup. A younger pack belongs to an upload that may resume.
	newest time.Time
	// unmarked removes unused packs without marking them first.
	unmarked bool
	// foreignUntil is when a former writer last recorded deposits in each scope.
	foreignUntil map[Scope]time.Time

	remove map[digest]set[*pack] // with the packs that have its live objects now
	mark   []*pack
	repack []repack
	needed set[digest] // missing, but an index must go on naming it
	broken set[BackupRef]
}

// repack copies objects into new packs, and then marks the old ones.
type repack struct {
	scope   Scope
	objects []key
	packs   []*pack
}

// packUse is what kept backups need of a pack.
type packUse struct {
	objects      []key // those whose best copy is here
	bytes        int
	replacements set[*pack] // usable packs with the best copies of other live objects
	essential    bool       // a live object has no usable copy elsewhere
}

func (v *view) useOf(p *pack, u *usage) packUse {
	use := packUse{replacements: set[*pack]{}}
	for i := range p.entries.length {
		at := location{p, i}
		if !u.live.has(at.key()) {
			continue
		}
		best, condition := v.best(p.scope, at.key())
		if best != p && condition == usable {
			use.replacements[best] = true
			continue
		}
		if use.essential = true; best == p && u.lost[at.key()] == nil {
			use.objects, use.bytes = append(use.objects, at.key()), use.bytes+at.to()-at.from()
		}
	}
	return use
}

// young does not believe a time in the future, or a wrong clock would keep a pack for ever.
func (plan *prunePlan) young(p *pack) bool {
	age := plan.now.Sub(p.created)
	return age > -plan.grace && (age < plan.grace || p.created.After(plan.newest))
}

func (plan *prunePlan) addScope(scope Scope, u *usage) {
	maps.Copy(plan.broken, u.broken)
	if c := plan.view.catalogs[scope]; c != nil {
		for _, kind := range []objectKind{nodeKind, chunkKind} {
			plan.addPacks(scope, slices.DeleteFunc(slices.Clone(c.packs), func(p *pack) bool { return p.kind != kind }), u)
		}
	}
}

func (plan *prunePlan) addPacks(scope Scope, packs []*pack, u *usage) {
	move, small := repack{scope: scope}, repack{}
	for _, p := range packs {
		use, condition := plan.view.useOf(p, u), plan.view.condition(p)
		uncertain := !p.created.After(u.blind.Add(plan.grace)) // it may hold what is below a lost node
		switch {
		case condition != usable && use.essential:
			move.objects, plan.needed[p.digest] = append(move.objects, use.objects...), true
		case uncertain || condition == missing:
		case plan.due[p.digest]:
			plan.remove[p.digest] = use.replacements
		case len(plan.view.listed.marks[p.digest]) > 0 || plan.young(p):
		case !use.essential && plan.unmarked:
			plan.remove[p.digest] = use.replacements
		case !use.essential:
			plan.mark = append(plan.mark, p)
		case !p.created.After(plan.foreignUntil[scope]): // a new pack would have a key that the former writer lacks
		case 2*use.bytes < p.offset(p.entries.length):
			move.objects, move.packs = append(move.objects, use.objects...), append(move.packs, p)
		case p.size < smallPack:
			small.objects, small.packs = append(small.objects, use.objects...), append(small.packs, p)
		}
	}
	if len(small.packs) >= mergeCount {
		move.objects, move.packs = append(move.objects, small.objects...), append(move.packs, small.packs...)
	}
	if len(move.objects) > 0 {
		plan.repack = append(plan.repack, move)
	}
}

// addUnreadable removes the packs that have lost their tables, if all kept backups are whole without them.
func (plan *prunePlan) addUnreadable() {
	for d := range plan.due {
		if len(plan.broken) == 0 && errors.Is(plan.view.unreadable[packName(d)], ErrDamaged) {
			plan.remove[d] = nil
		}
	}
}

// compactedIndex returns the index that replaces the small and the outdated ones, or nil if that would gain nothing.
func (v *view) compactedIndex(needed set[digest], dropped set[BackupRef]) *index {
	gone := func(p *pack) bool { return v.condition(p) == missing && !needed[p.digest] }
	isDropped := func(ref BackupRef) bool { return dropped[ref] }
	var replace []*index
	worthwhile := len(v.unindexed) > 0 || len(v.nextIndex(nil).backups) > 0
	for _, x := range v.indexes {
		rest := slices.DeleteFunc(slices.Clone(x.packs), gone)
		outdated := 4*len(rest) < 3*len(x.packs) || slices.ContainsFunc(x.backups, isDropped)
		if outdated || x.weight() < indexTarget/2 {
			replace = append(replace, x)
			worthwhile = worthwhile || outdated || len(replace) > 1
		}
	}
	next := v.nextIndex(replace)
	next.packs, next.backups = slices.DeleteFunc(next.packs, gone), slices.DeleteFunc(next.backups, isDropped)
	if !worthwhile {
		return nil
	}
	return next
}
