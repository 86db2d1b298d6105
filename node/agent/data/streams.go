package data

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Dumps, base backups and WAL pass into the store as their server writes them. Their size is known only at the end, so they
// spill to a remote from the moment that the disk gets tight. That remote then holds the snapshot.

type streamKind int

// All but the first may use the services' part of the disk.
const (
	ofRunning streamKind = iota
	ofStopped            // a move or a restore waits for it
	extension            // it has all files of the snapshot before; WAL takes more room in the spool than in the store
)

// stream is a snapshot in the making that is read from a server.
type stream struct {
	// after is the newest snapshot of the same state; without one it only names the state.
	after state.Snapshot
	kind  streamKind
	// fill may be called again, with another draft.
	fill func(draft *snapshotstore.Draft, key *[32]byte) (Dumped, error)
}

// putStream returns once the snapshot is whole in the store or on a remote.
func (d *Store) putStream(ctx context.Context, st stream) (Dumped, error) {
	remote, places := d.remoteFor(st.after.CustodyKey()), []budget.Place{budget.Store}
	if remote != "" {
		places = []budget.Place{budget.Remote, budget.Store}
	}
	return d.tryPlaces(ctx, places, func(at budget.Place) (Dumped, error) {
		if at == budget.Store {
			return d.spill(ctx, &spiller{stream: st})
		}
		if st.kind != extension && st.after.Remote == remote {
			if out, err := d.spill(ctx, &spiller{stream: st, remote: remote, has: st.after.ID}); !errors.Is(err, snapshotstore.ErrMissing) {
				return out, err
			}
		}
		return d.spill(ctx, &spiller{stream: st, remote: remote})
	})
}

// spiller is one try of a stream.
type spiller struct {
	stream
	remote string // "": nothing may spill
	has    string // the ID of a snapshot that the remote is taken to have; may be ""
	begun  bool
	sent   int64
}

// begins implements snapshotstore.Spill for the disk at dir.
func (p *spiller) begins(dir string, stored int64, staged func() int64) (bool, error) {
	space, err := disk.SpaceAt(dir)
	if p.kind == extension {
		stored += p.after.Size
	}
	switch {
	case err != nil || p.begun:
	case p.remote != "" && p.kind == ofStopped:
		p.begun = space.Disk().MustSpill(stored)
	case p.remote != "":
		p.begun = space.Disk().Spills(stored, 0) && space.Disk().Spills(stored, staged()) // the first spares a walk
	case p.kind == ofRunning && space.Disk().Overdrawn(stored):
		err = overdrawn(stored, space.Free+stored)
	}
	return p.begun, err
}

func (d *Store) spill(ctx context.Context, p *spiller) (Dumped, error) {
	key, err := d.Key(ctx, p.after.CustodyKey())
	if err != nil {
		return Dumped{}, err
	}
	draft, err := d.cfg.Objects.NewDraft(key)
	if err != nil {
		return Dumped{}, err
	}
	defer draft.Close()
	staged := sync.OnceValue(func() int64 { return disk.Used(ctx, d.cfg.Stages) })
	to := snapshotstore.Spill{
		Begins: func(stored int64) (bool, error) { return p.begins(d.cfg.Objects.Dir(), stored, staged) },
		Send: func(parcel snapshotstore.ID) error {
			return d.deposit(ctx, p, state.Snapshot{System: p.after.System, Service: p.after.Service, Container: p.after.Container, ID: parcel.String()}, true)
		},
	}
	to.Sent, _ = snapshotstore.ParseID(p.has) // zero if there is none
	draft.SpillTo(ctx, to)
	out, err := p.fill(draft, key)
	if err == nil && p.begun {
		err = d.deposit(ctx, p, out.Snapshot, false)
		out.Snapshot.Remote, out.Snapshot.Stored, out.Fresh = p.remote, p.sent, uint64(p.sent)
	}
	if err != nil {
		draft.Discard()
	}
	return out, err
}

func (d *Store) deposit(ctx context.Context, p *spiller, snap state.Snapshot, isParcel bool) error {
	snap.Remote = p.remote
	sent, err := d.remotes.Deposit(ctx, snap, isParcel)
	if p.sent += sent; err != nil {
		return RemoteError{err}
	}
	return nil
}

// newestOr returns the newest snapshot of a target's state, or else one that only names that state.
func newestOr(s *state.State, t Target) state.Snapshot {
	last, _ := s.NewestSnapshot(t.Spec.CustodyKey(), nil)
	last.System, last.Service, last.Container = t.Spec.System, t.Spec.Service, t.Spec.Container
	return last
}

// dumpStream is dump for a module that needs no room for its rows.
func (d *Store) dumpStream(ctx context.Context, s *state.State, t Target, module activate.StreamDumper, users Users) (Dumped, error) {
	kind := ofRunning
	if users == Ended {
		kind = ofStopped
	}
	return d.putStream(ctx, stream{after: newestOr(s, t), kind: kind, fill: func(draft *snapshotstore.Draft, key *[32]byte) (Dumped, error) {
		dir, err := t.Stage.empty("dump")
		if err != nil {
			return Dumped{}, err
		}
		defer d.discard(dir)
		sink := draftSink{draft: draft, dir: dir}
		p, err := module.DumpInto(ctx, t.Instance, dir, users == Ended, sink.take)
		if sink.failed != nil {
			return Dumped{}, sink.failed
		} else if err != nil {
			return Dumped{}, DumpError{err}
		}
		known, _ := knownRoots(s, t.Spec.CustodyKey())
		info, err := draft.Finish(ctx, p.Dir, known)
		if err != nil {
			return Dumped{}, err
		}
		return d.describe(ctx, s, t, p, info, key, "")
	}})
}

// draftSink tells the failures of the store from those of a module, which would count as damaged data.
type draftSink struct {
	draft  *snapshotstore.Draft
	dir    string
	failed error
}

// take is an activate.FileSink.
func (k *draftSink) take(name string, write func(io.Writer) error) error {
	err := activate.FilesIn(k.dir)(name, func(io.Writer) error {
		return k.draft.AddFile(name, func(w io.Writer) error {
			if err := write(w); err != nil {
				return DumpError{err}
			}
			return nil
		})
	})
	if err != nil && !errors.As(err, new(DumpError)) {
		k.failed = err
	}
	return err
}
