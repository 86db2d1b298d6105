package content

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/node/facts"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// A disk that fills makes history give way. model/plan/eviction.go decides what may.

const (
	pressureLook = time.Second
	writeRoom    = 8 << 20 // more than the store asks for at once
	// A round walks all trees. On a disk that stays full, it rests roundRest times as long as that took, within these bounds.
	roundRest           = 20
	leastRest, mostRest = 5 * time.Second, time.Minute
	idleRest            = collectEvery // while State does not change
	// roomPatience is shorter than the time after which a fetch calls its source stalled.
	roomPatience = 20 * time.Second
	remoteRest   = time.Minute // after a failed eviction
	// buildPatience spares the sources and outputs of builds, which no upload names.
	buildPatience = 30 * time.Minute
)

type roomRequest struct {
	bytes int64 // for the disk's budget
	free  int64 // for a second copy
	done  chan struct{}
}

// MakeRoom has history give way if bytes more do not fit into the disk's budget. It waits only so long; the caller finds out whether they fit.
func (c *Store) MakeRoom(ctx context.Context, bytes int64) {
	if c.cfg.Evict == nil || !disk.IsFull(disk.WithinBudget(c.cfg.Dir, bytes)) {
		return
	}
	c.request(ctx, roomRequest{bytes: bytes})
}

// EvictPackages has old packages give way until so many bytes of the disk are free, for a second copy. It deletes none if
// all of them would not be enough.
func (c *Store) EvictPackages(ctx context.Context, free int64) {
	if c.cfg.Evict != nil {
		c.request(ctx, roomRequest{free: free})
	}
}

func (c *Store) request(ctx context.Context, q roomRequest) {
	ctx, cancel := context.WithTimeout(ctx, roomPatience)
	defer cancel()
	q.done = make(chan struct{})
	select {
	case c.wanted <- q:
	case <-ctx.Done():
	}
	select {
	case <-q.done:
	case <-ctx.Done():
	}
}

// Relieve is MakeRoom for a write that has failed. Many do so at once, so they share one round.
func (c *Store) Relieve(ctx context.Context) {
	c.relieving.Lock()
	defer c.relieving.Unlock()
	if time.Since(c.relieved) > pressureLook {
		c.MakeRoom(ctx, writeRoom)
		c.relieved = time.Now()
	}
}

func (c *Store) sizeOf(pkg snapshotstore.ID) int64 {
	info, _ := c.cfg.Objects.Info(pkg) // unpacking meets that error too
	return int64(info.Bytes)
}

// roomToUnpack lets a package use the services' part of the disk, for its service cannot run without it.
func (c *Store) roomToUnpack(bytes int64) error {
	if err := disk.RoomFor(c.cfg.Dir, bytes); disk.IsFull(err) && bytes > budget.Small {
		return fmt.Errorf("not enough disk space to unpack the package: %w; see isonomia df, and free some space", err)
	}
	return nil
}

// evictor belongs to one goroutine.
type evictor struct {
	*Store
	ended       time.Time // the last round
	rest        time.Duration
	index       uint64 // of State before that round
	remoteAgain time.Time
	failed      map[string]time.Time // when the eviction of a snapshot last did, by its ID

	// Bytes, in this round: those that must fit into the budget, that second copies need free, and that stages will soon free.
	wanted, forCopies, staged int64
	// forOthers is the part of forCopies that other nodes' data need, as of the State with the index forOthersAt.
	forOthers   int64
	forOthersAt uint64
}

// keepRoom makes room on request, and whenever less than budget.Comfort is free.
func (c *Store) keepRoom(ctx context.Context) {
	e, look := &evictor{Store: c, failed: map[string]time.Time{}}, time.NewTicker(pressureLook)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case q := <-c.wanted:
			e.round(ctx, q)
			close(q.done)
		case <-look.C:
			if rested := time.Since(e.ended); rested > idleRest || rested > e.rest && c.cfg.Replica.State().Index != e.index {
				e.round(ctx, roomRequest{})
			}
		}
	}
}

func (e *evictor) lacksRoom() bool {
	space, err := disk.SpaceAt(e.cfg.Dir)
	return err == nil && !space.ReadOnly && (space.Budget() < e.wanted || space.Free+e.staged < max(budget.Comfort(space.Size), e.forCopies))
}

// withinReach returns free if old packages could make up for the disk's lack of it, and else 0.
func (e *evictor) withinReach(s *state.State, free int64) int64 {
	space, err := disk.SpaceAt(e.cfg.Dir)
	if err != nil || free <= space.Free {
		return free
	}
	for _, old := range plan.OldPackages(s) {
		if id, err := snapshotstore.ParseID(old.Tree); err == nil {
			space.Free += e.sizeOf(id)
		}
	}
	if free > space.Free {
		return 0
	}
	return free
}

func (e *evictor) round(ctx context.Context, q roomRequest) {
	s := e.cfg.Replica.State()
	if s.Index != e.forOthersAt {
		e.forOthers = e.withinReach(s, facts.FreeToAnnounce(plan.FreeForSecondCopies(s, e.cfg.Node)))
		e.forOthersAt = s.Index
	}
	if e.forOthers > 0 && e.cfg.AnnounceRoom != nil {
		defer e.cfg.AnnounceRoom() // else the copy waits for the next announcement, up to a minute
	}
	e.forCopies = max(e.forOthers, e.withinReach(s, q.free))
	if e.wanted, e.staged = q.bytes, 0; !e.lacksRoom() || e.cfg.Replica.Leader() == "" {
		return
	}
	began := time.Now()
	e.index = s.Index
	e.staged = disk.Used(ctx, e.cfg.Stages)
	for _, step := range []func(context.Context, *state.State) error{e.dropUnused, e.evictPackages, e.evictSnapshots} {
		if !e.lacksRoom() {
			break
		}
		s, err := e.newestState(ctx)
		if err != nil {
			break
		}
		if err := step(ctx, s); err != nil && ctx.Err() == nil { // the next may still help
			e.cfg.Log.Warn("freeing disk space failed", "err", err)
		}
	}
	e.ended, e.rest = time.Now(), min(max(roundRest*time.Since(began), leastRest), mostRest)
}

// dropUnused removes what can be unpacked or built again, and what failed work has left.
func (e *evictor) dropUnused(ctx context.Context, s *state.State) error {
	if _, err := e.collectUnpacked(ctx, s, false); err != nil {
		return err
	}
	if _, err := e.reclaim(ctx, nil); err != nil {
		return err
	}
	since, pinned := e.uploads.underWay(e.cfg.Objects.Now()-snapshotstore.Moment(buildPatience/time.Second), time.Now())
	s, err := e.newestState(ctx) // as in CollectNow
	if err != nil {
		return err
	}
	_, err = e.collectStored(ctx, s, pinned, since, false)
	return err
}

func (e *evictor) evictSnapshots(ctx context.Context, s *state.State) error {
	e.forCopies = 0 // a second copy is not worth another snapshot's upload
	maps.DeleteFunc(e.failed, func(_ string, at time.Time) bool { return time.Since(at) > plan.BackupEvery })
	snaps := plan.EvictableSnapshots(s, e.cfg.Node)
	// A damaged snapshot must not keep all others here.
	slices.SortStableFunc(snaps, func(a, b state.Snapshot) int { return e.failed[a.ID].Compare(e.failed[b.ID]) })
	for _, snap := range snaps {
		if !e.lacksRoom() || time.Now().Before(e.remoteAgain) {
			break
		}
		if !e.hasRoot(snap.ID) {
			continue
		}
		remote, err := e.cfg.Evict(ctx, snap)
		if remote == "" || api.CodeOf(err) == api.CodeStale {
			continue
		}
		if err != nil {
			e.failed[snap.ID], e.remoteAgain = time.Now(), time.Now().Add(remoteRest)
			return fmt.Errorf("evict snapshot %d of %s: %w", snap.Generation, snap.Service, err)
		}
		freed, err := e.reclaim(ctx, nil)
		if err != nil {
			return err
		}
		e.tell(snap.System, snap.Service, freed, "snapshot %d is now kept on remote %s, and can still be restored", snap.Generation, remote)
	}
	return nil
}

func (e *evictor) evictPackages(ctx context.Context, s *state.State) error {
	unpacked, err := e.laidOut() // without its objects, a directory would count as the last copy
	if err != nil {
		return err
	}
	givenUp := map[string]bool{}
	for _, old := range plan.OldPackages(s) {
		if !e.lacksRoom() {
			break
		}
		if givenUp[old.Tree] = !slices.Contains(unpacked, old.Tree); !givenUp[old.Tree] || !e.hasRoot(old.Tree) {
			continue
		}
		freed, err := e.reclaim(ctx, givenUp)
		if err != nil {
			return err
		}
		if !e.hasRoot(old.Tree) {
			e.tell(old.System, old.Service, freed, "the package of generation %d was deleted from this node; to roll back to that generation, deploy that version again", old.Generation)
		}
	}
	return nil
}

func (e *evictor) tell(system, service string, freed int64, format string, args ...any) {
	e.cfg.Emit(api.Event{Kind: api.EventEvicted, System: system, Service: service,
		Message: fmt.Sprintf("the disk is filling up: %s (%s freed)", fmt.Sprintf(format, args...), units.Bytes(freed))})
}

// hasRoot does not count as a use of the tree, as HasTree would.
func (c *Store) hasRoot(tree string) bool {
	id, err := snapshotstore.ParseID(tree)
	if err == nil {
		_, err = c.cfg.Objects.Info(id)
	}
	return err == nil
}

// reclaim frees at once what this node need not have of snapshots, and those of the given packages that are still old.
func (c *Store) reclaim(ctx context.Context, givenUp map[string]bool) (freed int64, err error) {
	return c.cfg.Objects.Reclaim(ctx, func() (snapshotstore.Retained, error) {
		since, pinned := c.uploads.underWay(c.cfg.Objects.Now(), time.Now())
		s, err := c.newestState(ctx)
		if err != nil {
			return snapshotstore.Retained{}, err
		}
		keep := retained(s, c.cfg.Node, givenUp)
		keep.Trees, keep.Since = append(keep.Trees, parseIDs(pinned)...), since
		return keep, nil
	})
}

func retained(s *state.State, node string, givenUp map[string]bool) snapshotstore.Retained {
	whole := neededPackages(s)
	maps.Copy(whole, buildOutputs(s))
	var outlines, going []string
	for _, old := range plan.OldPackages(s) {
		if givenUp[old.Tree] {
			delete(whole, old.Tree)
			going = append(going, old.Tree)
		}
	}
	for _, snap := range s.Snapshots.Refs("") {
		if whole[snap.Facts] = true; snap.Remote == "" || slices.Contains(snap.Holders, node) {
			whole[snap.ID] = true
		} else {
			outlines = append(outlines, snap.ID)
		}
	}
	return snapshotstore.Retained{Trees: parseIDs(slices.Collect(maps.Keys(whole))), Outlines: parseIDs(outlines), GivenUp: parseIDs(going)}
}
