package data

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Dumps, base backups and WAL are streamed into the store while their server writes them. Their size is known only at the end, so they overflow
// (spill) to a backup remote as soon as disk space gets scarce. That remote then stores the snapshot.

type streamKind int

// What a streamed snapshot reads from. All kinds except streamOfRunningServer may use the disk space that is reserved for services.
const (
	streamOfRunningServer streamKind = iota
	streamOfStoppedServer            // a move or a restore waits for this stream
	streamOfWAL                      // adds WAL to the files of the previous snapshot; WAL takes more space in the spool than in the store
)

// snapshotStream describes a snapshot that is being read from a database server.
type snapshotStream struct {
	// after is the newest snapshot of the same data. If there is none, only its system, service and container are set.
	after state.Snapshot
	kind  streamKind
	// fill writes the snapshot into a draft. It may be called again with another draft.
	fill func(draft *snapshotstore.Draft, key *[32]byte) (Dumped, error)
}

// storeStreamedSnapshot stores a streamed snapshot, and returns once it is complete in the local store or on a remote.
func (d *Store) storeStreamedSnapshot(ctx context.Context, st snapshotStream) (Dumped, error) {
	remote, places := d.remoteFor(st.after.CustodyKey()), []budget.Place{budget.Store}
	if remote != "" {
		places = []budget.Place{budget.Remote, budget.Store}
	}
	return d.tryStoragePlaces(ctx, places, func(at budget.Place) (Dumped, error) {
		if at == budget.Store {
			return d.runStreamAttempt(ctx, &streamAttempt{snapshotStream: st})
		}
		if st.kind != streamOfWAL && st.after.Remote == remote {
			if out, err := d.runStreamAttempt(ctx, &streamAttempt{snapshotStream: st, remote: remote, remoteBase: st.after.ID}); !errors.Is(err, snapshotstore.ErrMissing) {
				return out, err
			}
		}
		return d.runStreamAttempt(ctx, &streamAttempt{snapshotStream: st, remote: remote})
	})
}

type streamAttempt struct {
	snapshotStream
	remote     string // the backup remote to overflow to; "" if the stream must stay in the local snapshot store
	remoteBase string // the ID of a snapshot that the remote is assumed to have, or ""
	isSpilling bool
	sent       int64
}

// shouldSpillToRemote reports whether the stream must now overflow from the disk at dir to the remote. It implements snapshotstore.Spill.Begins.
func (p *streamAttempt) shouldSpillToRemote(dir string, stored int64, staged func() int64) (bool, error) {
	space, err := disk.SpaceAt(dir)
	if p.kind == streamOfWAL {
		stored += p.after.Size
	}
	switch {
	case err != nil || p.isSpilling:
	case p.remote != "" && p.kind == streamOfStoppedServer:
		p.isSpilling = space.Disk().MustSpill(stored)
	case p.remote != "":
		p.isSpilling = space.Disk().Spills(stored, 0) && space.Disk().Spills(stored, staged()) // the first, cheap check often avoids measuring the services' working directories
	case p.kind == streamOfRunningServer && space.Disk().Overdrawn(stored):
		err = overBudgetError(stored, space.Free+stored)
	}
	return p.isSpilling, err
}

func (d *Store) runStreamAttempt(ctx context.Context, p *streamAttempt) (Dumped, error) {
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
		Begins: func(stored int64) (bool, error) { return p.shouldSpillToRemote(d.cfg.Objects.Dir(), stored, staged) },
		Send: func(parcel snapshotstore.ID) error {
			return d.uploadToRemote(ctx, p, state.Snapshot{System: p.after.System, Service: p.after.Service, Container: p.after.Container, ID: parcel.String()}, true)
		},
	}
	to.Sent, _ = snapshotstore.ParseID(p.remoteBase) // the zero ID if the remote has no earlier snapshot
	draft.SpillTo(ctx, to)
	out, err := p.fill(draft, key)
	if err == nil && p.isSpilling {
		err = d.uploadToRemote(ctx, p, out.Snapshot, false)
		out.Snapshot.Remote, out.Snapshot.Stored, out.Fresh = p.remote, p.sent, uint64(p.sent)
	}
	if err != nil {
		draft.Discard()
	}
	return out, err
}

func (d *Store) uploadToRemote(ctx context.Context, p *streamAttempt, snap state.Snapshot, isParcel bool) error {
	snap.Remote = p.remote
	sent, err := d.remotes.Deposit(ctx, snap, isParcel)
	if p.sent += sent; err != nil {
		return RemoteError{err}
	}
	return nil
}

// newestSnapshotOrStub returns the newest snapshot of a target's data. If there is none, only system, service and container are set.
func newestSnapshotOrStub(s *state.State, t Target) state.Snapshot {
	last, _ := s.NewestSnapshot(t.Spec.CustodyKey(), nil)
	last.System, last.Service, last.Container = t.Spec.System, t.Spec.Service, t.Spec.Container
	return last
}

// dumpStream is like dump, for a module that streams its dump into the store and so needs no temporary disk space.
func (d *Store) dumpStream(ctx context.Context, s *state.State, t Target, module activate.StreamDumper, users Users) (Dumped, error) {
	kind := streamOfRunningServer
	if users == Ended {
		kind = streamOfStoppedServer
	}
	return d.storeStreamedSnapshot(ctx, snapshotStream{after: newestSnapshotOrStub(s, t), kind: kind, fill: func(draft *snapshotstore.Draft, key *[32]byte) (Dumped, error) {
		dir, err := t.Stage.empty("dump")
		if err != nil {
			return Dumped{}, err
		}
		defer d.discard(dir)
		sink := draftSink{draft: draft, dir: dir}
		p, err := module.DumpInto(ctx, t.Instance, dir, users == Ended, sink.addFile)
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

// draftSink writes a module's dump into a draft. It keeps the store's failures apart from the module's, which would count as damaged data.
type draftSink struct {
	draft  *snapshotstore.Draft
	dir    string
	failed error
}

// addFile implements activate.FileSink.
func (k *draftSink) addFile(name string, write func(io.Writer) error) error {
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
