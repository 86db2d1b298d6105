package content

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/facts"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// When a disk fills up, old packages and snapshots are evicted. model/snapshots decides which of them may go.

const (
	diskPressureCheckInterval = time.Second
	bytesToFreeForWrite       = 8 << 20 // more than the object store requests for any single write
	// An eviction round scans all stored data. On a disk that stays full, the next round waits this many times as long, within the bounds below.
	evictionPauseToWorkRatio           = 20
	minEvictionPause, maxEvictionPause = 5 * time.Second, time.Minute
	idleEvictionPause                  = collectEvery // pause between eviction rounds while the cluster State does not change
	// makeRoomTimeout limits the wait for an eviction round. It is shorter than the time after which a fetch considers its source stalled.
	makeRoomTimeout          = 20 * time.Second
	remoteEvictionRetryDelay = time.Minute // pause after failing to move a snapshot to a backup remote
	// buildProtectionTime is how long newly stored objects are spared, because no upload protects the sources and outputs of a running build.
	buildProtectionTime = 30 * time.Minute
)

type diskSpaceRequest struct {
	bytes int64 // bytes that must fit into the disk's budget
	free  int64 // bytes that must be free for a second copy of a snapshot
	done  chan struct{}
}

// MakeRoom evicts old packages and snapshots if the given bytes do not fit into the disk's budget. It waits for a limited time, so the caller must
// check again whether they fit.
func (c *Store) MakeRoom(ctx context.Context, bytes int64) {
	if c.cfg.Evict == nil || !disk.IsFull(disk.WithinBudget(c.cfg.Dir, bytes)) {
		return
	}
	c.requestEviction(ctx, diskSpaceRequest{bytes: bytes})
}

// EvictPackages deletes old packages until the given bytes are free, to make room for a second copy of a snapshot. It deletes none if deleting all
// would not be enough.
func (c *Store) EvictPackages(ctx context.Context, free int64) {
	if c.cfg.Evict != nil {
		c.requestEviction(ctx, diskSpaceRequest{free: free})
	}
}

func (c *Store) requestEviction(ctx context.Context, q diskSpaceRequest) {
	ctx, cancel := context.WithTimeout(ctx, makeRoomTimeout)
	defer cancel()
	q.done = make(chan struct{})
	select {
	case c.wanted <- q:
	case <-ctx.Done():
	}
	wait.Until(ctx, time.Time{}, q.done)
}

// Relieve makes room after a write has failed on a full disk. Many writes fail at once, so concurrent callers share one eviction round.
func (c *Store) Relieve(ctx context.Context) {
	c.relieving.Lock()
	defer c.relieving.Unlock()
	if time.Since(c.relieved) > diskPressureCheckInterval {
		c.MakeRoom(ctx, bytesToFreeForWrite)
		c.relieved = time.Now()
	}
}

func (c *Store) packageSize(pkg snapshotstore.ID) int64 {
	bytes, _ := c.packageSpace(pkg)
	return bytes
}

func (c *Store) packageSpace(pkg snapshotstore.ID) (bytes, inodes int64) {
	info, _ := c.cfg.Objects.Info(pkg) // ignore the error, which recurs when the package is unpacked
	return int64(info.Bytes), int64(info.Entries)
}

// checkRoomToUnpack returns an error if a package does not fit. It may use the space reserved for services, since its service cannot run without it.
func (c *Store) checkRoomToUnpack(bytes, inodes int64) error {
	if bytes <= budget.Small {
		bytes = 0
	}
	if inodes <= budget.FewInodes {
		inodes = 0
	}
	if err := disk.RoomForFiles(c.cfg.Dir, budget.Amount{Bytes: bytes, Inodes: inodes}); disk.IsFull(err) {
		return fmt.Errorf("not enough disk space to unpack the package: %w; see isonomia df, and free some space", err)
	}
	return nil
}

// evictor holds the state of the goroutine that frees disk space by evicting old packages and snapshots.
type evictor struct {
	*Store
	ended       time.Time // when the last eviction round ended
	rest        time.Duration
	index       uint64 // Raft index of the cluster State at the start of the last eviction round
	remoteAgain time.Time
	failed      map[string]time.Time // when evicting each snapshot last failed, by snapshot ID

	// Bytes in this eviction round: to fit into the disk budget, to be free for second copies of snapshots, and soon freed from staging directories.
	wanted, forCopies, staged int64
	// forOthers is the part of forCopies that is needed for other nodes' data, as computed from the State with index forOthersAt.
	forOthers   int64
	forOthersAt uint64
}

// runEviction frees disk space on request, and whenever less than budget.Comfort is free.
func (c *Store) runEviction(ctx context.Context) {
	e, look := &evictor{Store: c, failed: map[string]time.Time{}}, time.NewTicker(diskPressureCheckInterval)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case q := <-c.wanted:
			e.runEvictionRound(ctx, q)
			close(q.done)
		case <-look.C:
			if rested := time.Since(e.ended); rested > idleEvictionPause || rested > e.rest && c.cfg.Replica.State().Index != e.index {
				e.runEvictionRound(ctx, diskSpaceRequest{})
			}
		}
	}
}

func (e *evictor) lacksDiskSpace() bool {
	space, err := disk.SpaceAt(e.cfg.Dir)
	return err == nil && !space.ReadOnly && (space.Budget() < e.wanted || space.Free+e.staged < max(budget.Comfort(space.Size), e.forCopies))
}

// freeTargetIfReachable returns free if deleting old packages could leave that many bytes free, and 0 otherwise.
func (e *evictor) freeTargetIfReachable(s *state.State, free int64) int64 {
	space, err := disk.SpaceAt(e.cfg.Dir)
	if err != nil || free <= space.Free {
		return free
	}
	for _, old := range snapshots.OldPackages(s) {
		if id, err := snapshotstore.ParseID(old.Tree); err == nil {
			space.Free += e.packageSize(id)
		}
	}
	if free > space.Free {
		return 0
	}
	return free
}

func (e *evictor) runEvictionRound(ctx context.Context, q diskSpaceRequest) {
	s := e.cfg.Replica.State()
	if s.Index != e.forOthersAt {
		e.forOthers = e.freeTargetIfReachable(s, facts.FreeToAnnounce(snapshots.FreeForSecondCopies(s, e.cfg.Node)))
		e.forOthersAt = s.Index
	}
	if e.forOthers > 0 && e.cfg.AnnounceRoom != nil {
		defer e.cfg.AnnounceRoom() // otherwise the snapshot's second copy waits up to a minute, until this node next reports its free space
	}
	e.forCopies = max(e.forOthers, e.freeTargetIfReachable(s, q.free))
	if e.wanted, e.staged = q.bytes, 0; !e.lacksDiskSpace() || e.cfg.Replica.Leader() == "" {
		return
	}
	began := time.Now()
	e.index = s.Index
	e.staged = disk.Used(ctx, e.cfg.Stages)
	for _, step := range []func(context.Context, *state.State) error{e.deleteRecreatableData, e.evictPackages, e.evictSnapshots} {
		if !e.lacksDiskSpace() {
			break
		}
		s, err := e.newestState(ctx)
		if err != nil {
			break
		}
		if err := step(ctx, s); err != nil && ctx.Err() == nil { // continue, because the next step may still free space
			e.cfg.Log.Warn("freeing disk space failed", "err", err)
		}
	}
	e.ended, e.rest = time.Now(), min(max(evictionPauseToWorkRatio*time.Since(began), minEvictionPause), maxEvictionPause)
}

// deleteRecreatableData removes data that can be unpacked or built again, and the leftovers of failed work.
func (e *evictor) deleteRecreatableData(ctx context.Context, s *state.State) error {
	if _, err := e.removeUnusedUnpackedPackages(ctx, s, false); err != nil {
		return err
	}
	if _, err := e.freeUnneededObjects(ctx, nil); err != nil {
		return err
	}
	since, pinned := e.uploads.oldestUploadAndPinnedTrees(e.cfg.Objects.Now()-snapshotstore.Moment(buildProtectionTime/time.Second), time.Now())
	s, err := e.newestState(ctx) // read the cluster State last, so that it includes every upload that has ended
	if err != nil {
		return err
	}
	_, err = e.removeUnusedStoredPackages(ctx, s, pinned, since, false)
	return err
}

func (e *evictor) evictSnapshots(ctx context.Context, s *state.State) error {
	e.forCopies = 0 // do not move one snapshot to a backup remote only to make room for a second copy of another
	maps.DeleteFunc(e.failed, func(_ string, at time.Time) bool { return time.Since(at) > snapshots.BackupEvery })
	snaps := snapshots.EvictableSnapshots(s, e.cfg.Node)
	// Try recently failed snapshots last, so that one damaged snapshot does not block all evictions.
	slices.SortStableFunc(snaps, func(a, b state.Snapshot) int { return e.failed[a.ID].Compare(e.failed[b.ID]) })
	for _, snap := range snaps {
		if !e.lacksDiskSpace() || time.Now().Before(e.remoteAgain) {
			break
		}
		if !e.hasTreeRoot(snap.ID) {
			continue
		}
		remote, err := e.cfg.Evict(ctx, snap)
		if remote == "" || api.CodeOf(err) == api.CodeStale {
			continue
		}
		if err != nil {
			e.failed[snap.ID], e.remoteAgain = time.Now(), time.Now().Add(remoteEvictionRetryDelay)
			return fmt.Errorf("evict snapshot %d of %s: %w", snap.Generation, snap.Service, err)
		}
		freed, err := e.freeUnneededObjects(ctx, nil)
		if err != nil {
			return err
		}
		e.emitEvictionEvent(snap.System, snap.Service, freed, "snapshot %d is now kept on remote %s, and can still be restored", snap.Generation, remote)
	}
	return nil
}

func (e *evictor) evictPackages(ctx context.Context, s *state.State) error {
	unpacked, err := e.laidOut() // keep packages that are unpacked: without the stored objects, the directory would be the last copy
	if err != nil {
		return err
	}
	givenUp := map[string]bool{}
	for _, old := range snapshots.OldPackages(s) {
		if !e.lacksDiskSpace() {
			break
		}
		if givenUp[old.Tree] = !slices.Contains(unpacked, old.Tree); !givenUp[old.Tree] || !e.hasTreeRoot(old.Tree) {
			continue
		}
		freed, err := e.freeUnneededObjects(ctx, givenUp)
		if err != nil {
			return err
		}
		if !e.hasTreeRoot(old.Tree) {
			e.emitEvictionEvent(old.System, old.Service, freed, "the package of generation %d was deleted from this node; to roll back to that generation, deploy that version again", old.Generation)
		}
	}
	return nil
}

func (e *evictor) emitEvictionEvent(system, service string, freed int64, format string, args ...any) {
	e.cfg.Emit(api.Event{Kind: api.EventEvicted, System: system, Service: service,
		Message: fmt.Sprintf("the disk is filling up: %s (%s freed)", fmt.Sprintf(format, args...), units.Bytes(freed))})
}

// hasTreeRoot reports whether the store has a tree's root object. Unlike HasTree, it does not protect the tree from garbage collection.
func (c *Store) hasTreeRoot(tree string) bool {
	id, err := snapshotstore.ParseID(tree)
	if err == nil {
		_, err = c.cfg.Objects.Info(id)
	}
	return err == nil
}

// freeUnneededObjects immediately frees the snapshot data that this node need not keep, and the packages in givenUp that are still evictable.
func (c *Store) freeUnneededObjects(ctx context.Context, givenUp map[string]bool) (freed int64, err error) {
	return c.cfg.Objects.Reclaim(ctx, func() (snapshotstore.Retained, error) {
		since, pinned := c.uploads.oldestUploadAndPinnedTrees(c.cfg.Objects.Now(), time.Now())
		s, err := c.newestState(ctx)
		if err != nil {
			return snapshotstore.Retained{}, err
		}
		keep := treesToRetain(s, c.cfg.Node, givenUp)
		keep.Trees, keep.Since = append(keep.Trees, snapshotstore.ValidIDs(pinned)...), since
		return keep, nil
	})
}

func treesToRetain(s *state.State, node string, givenUp map[string]bool) snapshotstore.Retained {
	whole := neededPackages(s)
	maps.Copy(whole, buildOutputs(s))
	var outlines, going []string
	for _, old := range snapshots.OldPackages(s) {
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
	return snapshotstore.Retained{Trees: snapshotstore.ValidIDs(slices.Collect(maps.Keys(whole))), Outlines: snapshotstore.ValidIDs(outlines), GivenUp: snapshotstore.ValidIDs(going)}
}
