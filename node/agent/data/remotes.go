package data

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// A snapshot that would crowd the disk is streamed to a remote. The store gets only its outline, and lends the chunks from
// the files while the leader uploads them. What changes until the writers are paused is stored, and follows once they run again.

// Remotes hold snapshots in place of this node's store.
type Remotes interface {
	// RemoteFor returns the remote for a component's snapshots; "" if there is none.
	RemoteFor(component string) string
	// Holding returns the remote that holds a snapshot by now; "" if none does.
	Holding(state.Snapshot) string
	// Deposit returns once snap.Remote has a snapshot; of a warm copy, what has not changed meanwhile.
	Deposit(ctx context.Context, snap state.Snapshot, warm bool) (sent int64, err error)
	// Sources returns where to read a snapshot that a remote holds.
	Sources(state.Snapshot) []snapshotstore.Source
}

// UseRemotes must be called before the Store is used, if at all.
func (d *Store) UseRemotes(r Remotes) { d.remotes = r }

func (d *Store) isOnRemote(snap state.Snapshot) bool {
	return d.remotes != nil && d.remotes.Holding(snap) != ""
}

// warmCopy is the last copy of a state that was changing.
type warmCopy struct {
	snapshot state.Snapshot
	outline  *snapshotstore.Outline // nil unless it was streamed
	key      *[32]byte
	survey   *statedir.Survey // nil if its module made the facts
}

func (d *Store) warmCopyOf(component string) (warmCopy, bool) {
	found, _ := d.warm.Load(component)
	warm, ok := found.(warmCopy)
	return warm, ok
}

// destination says where put sends a state. The zero value is this node's store.
type destination struct {
	node    string
	remote  string
	salvage bool
}

// place puts a payload into the store, or streams it to a remote if it would crowd the disk.
func (d *Store) place(ctx context.Context, s *state.State, t Target, p source, users Users, salvage bool) (Dumped, error) {
	component := t.Spec.CustodyKey()
	warm, _ := d.warmCopyOf(component)
	space, err := disk.SpaceAt(string(t.dumps()))
	if err != nil {
		return Dumped{}, err
	}
	hurried := users == Ended && warm.outline == nil
	remote, places := d.remoteFor(component), []budget.Place{budget.Store}
	switch nearlyStored := hurried && warm.snapshot.ID != ""; {
	case remote != "" && nearlyStored:
		places = space.Disk().Places(0, hurried)
	case remote != "":
		places = space.Disk().Places(d.growth(ctx, s, component, space, p.Dir), hurried)
	case users == Running && !space.Disk().Admits(d.growth(ctx, s, component, space, p.Dir)):
		if err := d.roomForFiles(ctx, t, space, p.Dir); err != nil {
			return Dumped{}, err
		}
	}
	return d.tryPlaces(ctx, places, func(at budget.Place) (Dumped, error) {
		if at == budget.Store {
			return d.putHere(ctx, s, t, p, users, destination{salvage: salvage})
		}
		return d.put(ctx, s, t, p, users, destination{salvage: salvage, remote: remote})
	})
}

// remoteFor returns "" if no remote can hold a component's snapshots.
func (d *Store) remoteFor(component string) string {
	if d.remotes == nil || d.cfg.Keys == nil {
		return ""
	}
	return d.remotes.RemoteFor(component)
}

// tryPlaces goes on to the next place if the disk is full, or the remote fails.
func (d *Store) tryPlaces(ctx context.Context, places []budget.Place, put func(budget.Place) (Dumped, error)) (Dumped, error) {
	var here, there error = syscall.ENOSPC, nil
	for _, at := range places {
		switch out, err := put(at); {
		case errors.As(err, new(RemoteError)):
			there = err
		case disk.IsFull(err) && at == budget.Store:
			here = err
			d.makeRoom(ctx, budget.Small) // frees what it has left
		default:
			return out, err
		}
	}
	if there == nil {
		return Dumped{}, withoutRemote(here)
	}
	return Dumped{}, fmt.Errorf("a second copy of the data does not fit on the disk (%w), and cannot be sent to %w", here, there)
}

func withoutRemote(full error) error {
	return fmt.Errorf("%w; a snapshot needs no local disk space if it can be sent to a backup remote on another disk", full)
}

// growth estimates by how much a snapshot of dir grows the store. It returns 0 where no directory could crowd the disk.
func (d *Store) growth(ctx context.Context, s *state.State, component string, space disk.Space, dir string) int64 {
	if !space.Disk().CrowdedBy(space.Size - space.Free) {
		return 0
	}
	stored, _ := s.NewestSnapshot(component, func(x state.Snapshot) bool { return slices.Contains(x.Holders, d.cfg.Node) })
	last, _ := s.NewestSnapshot(component, nil)
	if mayStillBeAsLarge := last.Size <= space.Size-space.Free; last.Remote != "" && mayStillBeAsLarge && !space.Disk().Admits(last.Size-stored.Size) {
		return last.Size - stored.Size // no need to walk the files. If they have shrunk, the snapshot after this one knows
	}
	return disk.Used(ctx, dir) - stored.Size
}

// RemoteError is a failure of a remote, or of the leader on the way to it. It says nothing about the data.
type RemoteError struct{ error }

// Is lets a caller see that the remote has lost an object, but does not let a full remote pass for a full disk.
func (e RemoteError) Is(target error) bool {
	return target == snapshotstore.ErrMissing && errors.Is(e.error, target)
}

// blameRemote makes the failure of a source a RemoteError, and says where a missing object should have been.
func (d *Store) blameRemote(snap state.Snapshot, err error) error {
	if failed, ok := errors.AsType[*snapshotstore.SourceError](err); ok {
		return RemoteError{fmt.Errorf("%s: %w", failed.Source, failed.Err)}
	}
	if errors.Is(err, snapshotstore.ErrMissing) {
		return fmt.Errorf("%s: the snapshot is damaged on that remote (%w); run 'isonomia backup run' to upload the missing parts again, if the service's files still contain them", plan.RemoteLabel(d.remotes.Holding(snap)), err)
	}
	return err
}

// deliver ends a put. An outline goes to its remote now, while its files are there; what was put over one, in Record.
// next is kept if out is a warm copy.
func (d *Store) deliver(ctx context.Context, out Dumped, next warmCopy) (Dumped, error) {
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
	d.replaceWarm(snap.CustodyKey(), next)
	return out, nil
}

// CompleteWarmCopy makes the warm copy that Dump has just sent to a remote readable for another node. It lacks the chunks that
// changed before their upload, so the files that had those are read again, and their new chunks are stored.
func (d *Store) CompleteWarmCopy(ctx context.Context, s *state.State, t Target, sent Dumped) (Dumped, error) {
	defer d.stages.Lock(string(t.dumps()))()
	component := t.Spec.CustodyKey()
	warm, _ := d.warmCopyOf(component)
	if warm.outline == nil {
		return sent, nil
	}
	from, err := d.sourceOf(ctx, s, t, Running)
	if err != nil {
		return sent, err
	}
	defer d.release(from)
	info, err := d.cfg.Objects.PutState(ctx, from.Dir, snapshotstore.StateOptions{Name: component, CacheDir: t.scanCache(), Key: warm.key, Over: warm.outline})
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

// Record calls add for a snapshot once that is whole at its holder. Afterwards only State keeps it in the store.
func (d *Store) Record(ctx context.Context, snap state.Snapshot, add func() error) error {
	if _, unsent := d.unsent.LoadAndDelete(snap.ID); unsent && snap.Remote != "" {
		if _, err := d.remotes.Deposit(ctx, snap, false); err != nil {
			d.Settle(snap)
			return fmt.Errorf("cannot send the last changes of %s to %w", snap.Service, err)
		}
	}
	err := add()
	if err == nil { // else it may yet be committed
		d.Settle(snap)
	}
	return err
}

// Settle says that State has a new snapshot, or that nobody wants it. Until then no full disk takes it from the store.
func (d *Store) Settle(snap state.Snapshot) {
	for _, tree := range []string{snap.ID, snap.Facts} {
		if root, err := snapshotstore.ParseID(tree); err == nil {
			d.cfg.Objects.Settle(root)
		}
	}
}

// replaceWarm gives up a component's warm copy for a newer one, or for none.
func (d *Store) replaceWarm(component string, next warmCopy) {
	if was, ok := d.warm.LoadAndDelete(component); ok {
		d.Settle(was.(warmCopy).snapshot)
	}
	if next.snapshot.ID != "" {
		d.warm.Store(component, next)
	}
}

// fetchTree brings a tree of a snapshot into the store.
func (d *Store) fetchTree(ctx context.Context, snap state.Snapshot, tree string, opts snapshotstore.FetchOptions) error {
	if !d.isOnRemote(snap) {
		return d.cfg.Fetch(ctx, tree, opts)
	}
	root, err := snapshotstore.ParseID(tree)
	if err != nil {
		return err
	}
	return d.blameRemote(snap, d.cfg.Objects.Fetch(ctx, root, d.remotes.Sources(snap), snapshotstore.FetchOptions{Outline: opts.Outline, Patient: true}))
}

// read calls use with the contents of a snapshot, after Reach. No eviction takes them away meanwhile.
func (d *Store) read(ctx context.Context, snap state.Snapshot, use func(from snapshotstore.Contents, root snapshotstore.ID) error) error {
	root, err := snapshotstore.ParseID(snap.ID)
	if err != nil {
		return err
	}
	if d.remotes == nil {
		return use(d.cfg.Objects, root)
	}
	defer d.cfg.Objects.Hold().Release()
	_, _ = d.cfg.Objects.HasTree(ctx, root) // brings it under the hold; use meets the error too
	if !d.isOnRemote(snap) {
		return use(d.cfg.Objects, root)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	from, err := d.cfg.Objects.Streaming(ctx, root, d.remotes.Sources(snap), d.cfg.Keys.All(snap.CustodyKey())...)
	if err == nil {
		err = use(from, root)
	}
	return d.blameRemote(snap, err)
}

// Export writes a file or a directory of a snapshot as a tar archive, after Reach; "" is all of it.
func (d *Store) Export(ctx context.Context, snap state.Snapshot, path string, w io.Writer) error {
	return d.read(ctx, snap, func(from snapshotstore.Contents, root snapshotstore.ID) error {
		return from.ExportPart(ctx, root, path, w)
	})
}

// compareAsStream checks every chunk of a snapshot against its hash, and writes nothing.
func (d *Store) compareAsStream(ctx context.Context, snap state.Snapshot) error {
	return d.read(ctx, snap, func(from snapshotstore.Contents, root snapshotstore.ID) error {
		return from.ReadThrough(ctx, root, nil)
	})
}

// Hold keeps in the store what is fetched from now on, until release.
func (d *Store) Hold() (release func()) { return d.cfg.Objects.Hold().Release }
