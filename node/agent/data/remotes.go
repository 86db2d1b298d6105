package data

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// A snapshot that would fill the disk too much is streamed to a backup remote. The local store gets only its outline (the metadata), and serves the
// chunks from the service's files while the leader uploads them. Changes up to the writers' pause are stored locally, and uploaded after they resume.

// Remotes gives access to the backup remotes that store snapshots in place of this node's store.
type Remotes interface {
	// RemoteFor returns the backup remote for the snapshots of the data with this State.Custody key, or "" if there is none.
	RemoteFor(component string) string
	// Holding returns the remote that currently stores a snapshot, or "" if none does.
	Holding(state.Snapshot) string
	// Deposit uploads a snapshot to snap.Remote, and returns when that is done. Of a warm copy it uploads only what has not changed meanwhile.
	Deposit(ctx context.Context, snap state.Snapshot, warm bool) (sent int64, err error)
	// Sources returns the sources from which a snapshot on a remote can be read.
	Sources(state.Snapshot) []snapshotstore.Source
}

// UseRemotes lets the Store keep snapshots on backup remotes. It is optional, but must be called before the Store is used.
func (d *Store) UseRemotes(r Remotes) { d.remotes = r }

func (d *Store) isOnRemote(snap state.Snapshot) bool {
	return d.remotes != nil && d.remotes.Holding(snap) != ""
}

// warmCopy is the latest copy of a service's data that was made while the data was changing.
type warmCopy struct {
	snapshot state.Snapshot
	outline  *snapshotstore.Outline // the copy's metadata without its chunks; nil unless the copy was streamed to a backup remote
	key      *[32]byte
	survey   *statedir.Survey // information about the scanned files; nil if the module computed the data's fingerprint (facts) itself
}

func (d *Store) warmCopyOf(component string) (warmCopy, bool) {
	found, _ := d.warm.Load(component)
	warm, ok := found.(warmCopy)
	return warm, ok
}

// snapshotDestination says where put sends a snapshot. The zero value means this node's store.
type snapshotDestination struct {
	node    string
	remote  string
	salvage bool
}

// storeLocallyOrOnRemote puts dumped data into the local store, or streams it to a backup remote if it would fill the disk too much.
func (d *Store) storeLocallyOrOnRemote(ctx context.Context, s *state.State, t Target, p dumpSource, users Users, salvage bool) (Dumped, error) {
	component := t.Spec.CustodyKey()
	warm, _ := d.warmCopyOf(component)
	space, err := disk.SpaceAt(string(t.dumpStage()))
	if err != nil {
		return Dumped{}, err
	}
	hurried := users == Ended && warm.outline == nil
	remote, places := d.remoteFor(component), []budget.Place{budget.Store}
	switch nearlyStored := hurried && warm.snapshot.ID != ""; {
	case remote != "" && nearlyStored:
		places = space.Disk().Places(0, hurried)
	case remote != "":
		places = space.Disk().Places(d.estimateStoreGrowth(ctx, s, component, space, p.Dir), hurried)
	case users == Running && !space.Disk().Admits(d.estimateStoreGrowth(ctx, s, component, space, p.Dir)):
		if err := d.reserveSpaceForFiles(ctx, t, space, p.Payload); err != nil {
			return Dumped{}, err
		}
	}
	return d.tryStoragePlaces(ctx, places, func(at budget.Place) (Dumped, error) {
		if at == budget.Store {
			return d.storeDumpLocally(ctx, s, t, p, users, snapshotDestination{salvage: salvage})
		}
		return d.put(ctx, s, t, p, users, snapshotDestination{salvage: salvage, remote: remote})
	})
}

// remoteFor returns the backup remote that can store the snapshots of the data with this State.Custody key, or "".
func (d *Store) remoteFor(component string) string {
	if d.remotes == nil || d.cfg.Keys == nil {
		return ""
	}
	return d.remotes.RemoteFor(component)
}

// tryStoragePlaces calls put for each storage place in turn, moving to the next if the disk is full or the remote fails.
func (d *Store) tryStoragePlaces(ctx context.Context, places []budget.Place, put func(budget.Place) (Dumped, error)) (Dumped, error) {
	var here, there error = syscall.ENOSPC, nil
	for _, at := range places {
		switch out, err := put(at); {
		case errors.As(err, new(RemoteError)):
			there = err
		case disk.IsFull(err) && at == budget.Store:
			here = err
			d.makeRoomOnDisk(ctx, budget.Small) // frees what the failed attempt left in the snapshot store
		default:
			return out, err
		}
	}
	if there == nil {
		return Dumped{}, addBackupRemoteHint(here)
	}
	return Dumped{}, fmt.Errorf("a second copy of the data does not fit on the disk (%w), and cannot be sent to %w", here, there)
}

func addBackupRemoteHint(full error) error {
	return fmt.Errorf("%w; a snapshot needs no local disk space if it can be sent to a backup remote on another disk", full)
}

// estimateStoreGrowth estimates how much a snapshot of dir grows the store. It returns 0 if the disk is so empty that no directory could fill it.
func (d *Store) estimateStoreGrowth(ctx context.Context, s *state.State, component string, space disk.Space, dir string) int64 {
	if !space.Disk().CrowdedBy(space.Size - space.Free) {
		return 0
	}
	stored, _ := s.NewestSnapshot(component, func(x state.Snapshot) bool { return slices.Contains(x.Holders, d.cfg.Node) })
	last, _ := s.NewestSnapshot(component, nil)
	if mayStillBeAsLarge := last.Size <= space.Size-space.Free; last.Remote != "" && mayStillBeAsLarge && !space.Disk().Admits(last.Size-stored.Size) {
		return last.Size - stored.Size // no need to walk the files; if they have shrunk, the next snapshot notices
	}
	return disk.Used(ctx, dir) - stored.Size
}

// RemoteError is a failure of a backup remote, or of the leader, through which remotes are reached. It does not mean that the data is damaged.
type RemoteError struct{ error }

// Is matches only snapshotstore.ErrMissing, so that callers see a lost object but do not mistake a full remote for a full local disk.
func (e RemoteError) Is(target error) bool {
	return target == snapshotstore.ErrMissing && errors.Is(e.error, target)
}

// wrapRemoteError turns the failure of a source into a RemoteError. For a missing object, it names the remote that should have had it.
func (d *Store) wrapRemoteError(snap state.Snapshot, err error) error {
	if failed, ok := errors.AsType[*snapshotstore.SourceError](err); ok {
		return RemoteError{fmt.Errorf("%s: %w", failed.Source, failed.Err)}
	}
	if errors.Is(err, snapshotstore.ErrMissing) {
		return fmt.Errorf("%s: the snapshot is damaged on that remote (%w); run 'isonomia backup run' to upload the missing parts again, if the service's files still contain them", snapshots.RemoteLabel(d.remotes.Holding(snap)), err)
	}
	return err
}

// finishStoringSnapshot completes a put. An outline is uploaded to its remote now, while its files still exist; changes on top of an outline are uploaded later,
// in Record. If out is a warm copy, next is remembered as the current one.
func (d *Store) finishStoringSnapshot(ctx context.Context, out Dumped, next warmCopy) (Dumped, error) {
	snap := out.Snapshot
	if next.outline != nil {
		sent, err := d.remotes.Deposit(ctx, snap, out.Live)
		if err != nil {
			d.Settle(snap)
			return out, RemoteError{err}
		}
		out.Fresh, out.Snapshot.Stored = uint64(sent), sent
	} else if snap.Remote != "" {
		d.unsent.Store(snap.ID, nil)
	}
	if out.Live {
		next.snapshot = snap
	}
	d.replaceWarmCopy(snap.CustodyKey(), next)
	return out, nil
}

// CompleteWarmCopy makes the warm copy that Dump has just sent to a remote readable by another node. That copy lacks the chunks that changed before
// their upload, so the affected files are read again, and their new chunks are stored.
func (d *Store) CompleteWarmCopy(ctx context.Context, s *state.State, t Target, sent Dumped) (Dumped, error) {
	defer d.stages.Lock(string(t.dumpStage()))()
	component := t.Spec.CustodyKey()
	warm, _ := d.warmCopyOf(component)
	if warm.outline == nil {
		return sent, nil
	}
	from, err := d.dumpFromModule(ctx, s, t, Running)
	if err != nil {
		return sent, err
	}
	defer d.releaseDump(from)
	d.surveys.Delete(component)
	info, err := d.cfg.Objects.PutState(ctx, from.Dir, snapshotstore.StateOptions{Name: component, HostPath: from.HostPath, Unprivileged: t.HostPath.Unprivileged, CacheDir: t.scanCacheDir(), Key: warm.key, Over: warm.outline})
	if err != nil {
		return sent, err
	}
	defer d.cfg.Objects.Settle(info.Root)
	sent.Snapshot.ID = info.Root.String()
	more, err := d.remotes.Deposit(ctx, sent.Snapshot, false)
	if err != nil {
		return sent, RemoteError{err}
	}
	sent.Fresh += uint64(more)
	return sent, nil
}

// Record finishes any pending upload of a snapshot, and then calls add to put it into the catalogue. Afterwards only State keeps it from being
// deleted.
func (d *Store) Record(ctx context.Context, snap state.Snapshot, add func() error) error {
	if _, unsent := d.unsent.LoadAndDelete(snap.ID); unsent && snap.Remote != "" {
		if _, err := d.remotes.Deposit(ctx, snap, false); err != nil {
			d.Settle(snap)
			return fmt.Errorf("cannot send the last changes of %s to %w", snap.Service, err)
		}
	}
	err := add()
	if err == nil { // after an error the entry may still be committed, so the snapshot stays protected
		d.Settle(snap)
	}
	return err
}

// Settle ends the protection of a new snapshot, because State now lists it or nobody wants it. Until then it is not deleted even on a full disk.
func (d *Store) Settle(snap state.Snapshot) {
	for _, tree := range []string{snap.ID, snap.Facts} {
		if root, err := snapshotstore.ParseID(tree); err == nil {
			d.cfg.Objects.Settle(root)
		}
	}
}

// replaceWarmCopy releases the current warm copy of a service's data, and remembers next instead, unless that is empty.
func (d *Store) replaceWarmCopy(component string, next warmCopy) {
	if was, ok := d.warm.LoadAndDelete(component); ok {
		d.Settle(was.(warmCopy).snapshot)
	}
	if next.snapshot.ID != "" {
		d.warm.Store(component, next)
	}
}

// fetchTree brings one tree of a snapshot (its files or its facts) into the local store.
func (d *Store) fetchTree(ctx context.Context, snap state.Snapshot, tree string, opts snapshotstore.FetchOptions) error {
	if !d.isOnRemote(snap) {
		return d.cfg.Fetch(ctx, tree, opts)
	}
	root, err := snapshotstore.ParseID(tree)
	if err != nil {
		return err
	}
	return d.wrapRemoteError(snap, d.cfg.Objects.Fetch(ctx, root, d.remotes.Sources(snap), snapshotstore.FetchOptions{Outline: opts.Outline, Patient: true}))
}

// readSnapshot calls use with the contents of a snapshot, which cannot be evicted meanwhile. Call Reach first.
func (d *Store) readSnapshot(ctx context.Context, snap state.Snapshot, use func(from snapshotstore.Contents, root snapshotstore.ID) error) error {
	root, err := snapshotstore.ParseID(snap.ID)
	if err != nil {
		return err
	}
	if d.remotes == nil {
		return use(d.cfg.Objects, root)
	}
	defer d.cfg.Objects.Hold().Release()
	_, _ = d.cfg.Objects.HasTree(ctx, root) // HasTree protects the tree from deletion while it is read; the callback use reports any error
	if !d.isOnRemote(snap) {
		return use(d.cfg.Objects, root)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	from, err := d.cfg.Objects.Streaming(ctx, root, d.remotes.Sources(snap), d.cfg.Keys.All(snap.CustodyKey())...)
	if err == nil {
		err = use(from, root)
	}
	return d.wrapRemoteError(snap, err)
}

// Export writes a file or directory of a snapshot as a tar archive, or everything if path is "". Call Reach first.
func (d *Store) Export(ctx context.Context, snap state.Snapshot, path string, w io.Writer) error {
	return d.readSnapshot(ctx, snap, func(from snapshotstore.Contents, root snapshotstore.ID) error {
		return from.ExportPart(ctx, root, path, w)
	})
}

func (d *Store) checkChunkHashes(ctx context.Context, snap state.Snapshot) error {
	return d.readSnapshot(ctx, snap, func(from snapshotstore.Contents, root snapshotstore.ID) error {
		return from.ReadThrough(ctx, root, nil)
	})
}

// Hold protects everything that is fetched from now on against deletion from the snapshot store, until release is called.
func (d *Store) Hold() (release func()) { return d.cfg.Objects.Hold().Release }
