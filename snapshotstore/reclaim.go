package snapshotstore

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Retained tells Reclaim which packages and snapshots to keep.
type Retained struct {
	Trees    []ID
	Outlines []ID // snapshots that are stored elsewhere; only their lists and directories are kept
	// GivenUp lists the only packages that may be deleted. Of their objects, only those last used before Since are deleted.
	GivenUp []ID
	Since   Moment
}

// Reclaim is like Collect without the grace period, for a disk that is running out of space. Instead, it protects each new snapshot until Settle is
// called. It calls retained after listing those snapshots, so a snapshot that is settled in between is in one of the two lists.
func (s *Store) Reclaim(ctx context.Context, retained func() (Retained, error)) (freed int64, err error) {
	s.packs.mu.Lock()
	cut := s.packs.clock.fence(0)
	s.packs.mu.Unlock()
	fresh := s.unsettled.createdSince(s.opts.Now().Add(-s.opts.Grace))
	keep, err := retained()
	if err != nil {
		return 0, err
	}
	keep.Trees = slices.Concat(keep.Trees, fresh)
	s.collecting.Lock()
	defer s.collecting.Unlock()
	before := s.Stats().Disk
	if err := s.reclaim(ctx, keep, cut); err != nil {
		return 0, fmt.Errorf("reclaim space: %w", err)
	}
	return max(before-s.Stats().Disk, 0), nil
}

func (s *Store) reclaim(ctx context.Context, keep Retained, cut uint32) error {
	if err := s.packs.writable(); err != nil {
		return err
	}
	live, err := s.markReachable(ctx, keep.Trees)
	if err != nil {
		return err
	}
	if err := s.addReachable(ctx, live, keep.Outlines, false); err != nil {
		return err
	}
	givenUp, err := s.markReachable(ctx, keep.GivenUp)
	if err != nil {
		return err
	}
	c := &collect{packs: s.packs, ctx: ctx, live: live, cut: cut, eager: len(givenUp.slotSet) > 0}
	var chosen slotSet
	for o := range c.dead {
		isGivenUp := givenUp.has(o.slot)
		if isGivenUp && Moment(o.touched) < keep.Since || !isGivenUp && !s.OfPackage(o.id) {
			chosen.add(o.slot)
		}
	}
	if len(chosen) == 0 {
		return nil
	}
	c.only = &chosen
	return c.run()
}

// Settle tells the store that the caller has recorded a new snapshot, or does not want it. Until then, Reclaim keeps it for the grace period.
func (s *Store) Settle(root ID) { s.unsettled.remove(root) }

// pendingSnapshots lists the new snapshots for which Settle has not been called. A root appears once for each time that it was created.
type pendingSnapshots struct {
	mu    sync.Mutex
	roots []pendingSnapshot
}

type pendingSnapshot struct {
	root ID
	at   time.Time
}

func (u *pendingSnapshots) add(root ID, now time.Time, grace time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.roots = append(slices.DeleteFunc(u.roots, func(m pendingSnapshot) bool { return now.Sub(m.at) > grace }), pendingSnapshot{root, now})
}

func (u *pendingSnapshots) remove(root ID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if i := slices.IndexFunc(u.roots, func(m pendingSnapshot) bool { return m.root == root }); i >= 0 {
		u.roots = slices.Delete(u.roots, i, i+1)
	}
}

func (u *pendingSnapshots) createdSince(t time.Time) (roots []ID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, m := range u.roots {
		if !m.at.Before(t) {
			roots = append(roots, m.root)
		}
	}
	return roots
}
