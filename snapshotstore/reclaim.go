package snapshotstore

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Retained tells Reclaim what stays.
type Retained struct {
	Trees    []ID
	Outlines []ID // snapshots that are safe elsewhere: only their lists and directories stay
	// GivenUp are the only packages that go, and only as far as they were last used before Since.
	GivenUp []ID
	Since   Moment
}

// Reclaim is Collect without the grace time, for a disk that needs room. In place of that time it spares each new snapshot
// until Settle. It calls retained once it has noted those, so that a snapshot that is settled meanwhile is in one of both.
func (s *Store) Reclaim(ctx context.Context, retained func() (Retained, error)) (freed int64, err error) {
	s.packs.mu.Lock()
	cut := s.packs.clock.fence(0)
	s.packs.mu.Unlock()
	fresh := s.unsettled.since(s.opts.Now().Add(-s.opts.Grace))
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
	live, err := s.mark(ctx, keep.Trees)
	if err != nil {
		return err
	}
	if err := s.markIn(ctx, live, keep.Outlines, false); err != nil {
		return err
	}
	givenUp, err := s.mark(ctx, keep.GivenUp)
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

// Settle says of a snapshot that this store has made that the caller has recorded it, or does not want it. Without that, Reclaim
// spares it for the grace time.
func (s *Store) Settle(root ID) { s.unsettled.remove(root) }

// unsettled has the new snapshots. A root is in it as often as it was made.
type unsettled struct {
	mu    sync.Mutex
	roots []madeRoot
}

type madeRoot struct {
	root ID
	at   time.Time
}

func (u *unsettled) add(root ID, now time.Time, grace time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.roots = append(slices.DeleteFunc(u.roots, func(m madeRoot) bool { return now.Sub(m.at) > grace }), madeRoot{root, now})
}

func (u *unsettled) remove(root ID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if i := slices.IndexFunc(u.roots, func(m madeRoot) bool { return m.root == root }); i >= 0 {
		u.roots = slices.Delete(u.roots, i, i+1)
	}
}

func (u *unsettled) since(t time.Time) (roots []ID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, m := range u.roots {
		if !m.at.Before(t) {
			roots = append(roots, m.root)
		}
	}
	return roots
}
