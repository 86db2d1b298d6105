package data

import (
	"archive/tar"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Extend returns the next snapshot of a chain, with the server's WAL up to a cut. The error is engine.ErrGap if there can be none.
func (d *Store) Extend(ctx context.Context, s *state.State, server engine.ChainSource, head state.Snapshot, to engine.Cut) (state.Snapshot, error) {
	defer d.cfg.Objects.Hold().Release()
	wal, err := server.WAL(head.Archive.FirstWAL, head.Archive.LastWAL, to)
	if err != nil {
		return head, err
	}
	if !state.HeldByOther(s, head, "") {
		return head, fmt.Errorf("%w: no node that is up has snapshot %d", engine.ErrGap, head.Generation)
	}
	if err := d.Fetch(ctx, s, head); err != nil {
		if whole, looked := d.Has(ctx, head); looked == nil && !whole && slices.Equal(head.Holders, []string{d.cfg.Node}) {
			err = fmt.Errorf("%w: %w", engine.ErrGap, err)
		}
		return head, err
	}
	next, err := d.withFiles(ctx, head, wal)
	next.Archive.Until, next.Archive.LastWAL = to.At, to.Segment
	return next, err
}

// BaseBackup begins a chain of the running server of a target, after a cut. It returns the cut from which the chain counts.
func (d *Store) BaseBackup(ctx context.Context, s *state.State, t Target, server engine.ChainSource, after engine.Cut) (snap state.Snapshot, end engine.Cut, err error) {
	hold := d.cfg.Objects.Hold()
	defer hold.Release()
	d.UseKey(s)
	snap = state.Snapshot{System: t.Spec.System, Service: t.Spec.Service, Container: t.Spec.Container, Type: t.Spec.Spec.Type, Server: server.Version(), Schema: after.Lineage}
	if snap.Facts, err = d.putServerFacts(ctx, t, server); err != nil {
		return snap, end, err
	}
	copying, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go watchSpace(copying, t.Stage, cancel)
	base, err := d.withFiles(copying, snap, func(w io.Writer) error { return server.BaseBackup(copying, w) })
	defer d.Settle(state.Snapshot{ID: base.ID})
	if err != nil && disk.IsFull(context.Cause(copying)) {
		hold.Release()
		last, _ := s.NewestSnapshot(snap.CustodyKey(), nil)
		d.makeRoom(ctx, last.Size) // for the next try
		err = fmt.Errorf("it would fill the disk: %w", syscall.ENOSPC)
	}
	if err == nil {
		end, err = server.Cut(ctx)
	}
	if err == nil && end.Lineage != after.Lineage {
		err = errors.New("the server was restored meanwhile")
	}
	if err != nil {
		return snap, end, err
	}
	wal, err := server.WAL(after.Segment, after.Segment, end)
	if err == nil {
		snap, err = d.withFiles(ctx, base, wal)
	}
	snap.Stored += base.Stored
	snap.Archive = state.Archive{Chain: rand.Text(), Lineage: end.Lineage, From: end.At, Until: end.At, FirstWAL: end.Segment, LastWAL: end.Segment}
	return snap, end, err
}

func (d *Store) putServerFacts(ctx context.Context, t Target, server engine.ChainSource) (string, error) {
	key, err := d.Key(ctx, t.Spec.CustodyKey())
	if err != nil {
		return "", err
	}
	defer d.stages.Lock(string(t.Stage))()
	return d.putFacts(ctx, t, server.Facts(), nil, key, "")
}

// WithTarget returns a stray snapshot that recovers a stored chain to a time.
func (d *Store) WithTarget(ctx context.Context, chain state.Snapshot, at time.Time) (state.Snapshot, error) {
	snap, err := d.withFiles(ctx, chain, func(w io.Writer) error {
		out, text := tar.NewWriter(w), targetText(at)
		if err := out.WriteHeader(&tar.Header{Name: engine.TargetFile, Mode: 0o600, Size: int64(len(text)), ModTime: time.Now()}); err != nil {
			return err
		}
		if _, err := out.Write(text); err != nil {
			return err
		}
		return out.Close()
	})
	snap.Stray, snap.Archive, snap.Why = true, state.Archive{Target: at.UTC()}, "as it was at "+at.UTC().Format(time.RFC3339Nano)
	return snap, err
}

// setTarget is WithTarget for a chain that is unpacked.
func setTarget(p activate.Payload, at time.Time) error {
	return durable.WriteFile(filepath.Join(p.Dir, engine.TargetFile), targetText(at), 0o600)
}

func targetText(at time.Time) []byte { return at.UTC().AppendFormat(nil, time.RFC3339Nano) }

// withFiles returns a new snapshot like a stored one, with the files of a tar archive too. One without an ID is empty.
func (d *Store) withFiles(ctx context.Context, of state.Snapshot, files func(io.Writer) error) (state.Snapshot, error) {
	var base snapshotstore.ID
	key, err := d.Key(ctx, of.CustodyKey())
	if err == nil && of.ID != "" {
		base, err = snapshotstore.ParseID(of.ID)
	}
	if err != nil {
		return of, err
	}
	info, err := d.cfg.Objects.Extend(ctx, base, key, files)
	now := time.Now().UTC()
	return state.Snapshot{System: of.System, Service: of.Service, Container: of.Container, Type: of.Type, Facts: of.Facts, Server: of.Server, Schema: of.Schema, Archive: of.Archive,
		ID: info.Root.String(), Size: int64(info.Bytes), Stored: int64(info.Stored), Files: int64(info.Files), Node: d.cfg.Node, At: now, Checked: now, Encrypted: key != nil}, err
}

// Extract dumps a database from a snapshot of its server, through a scratch server. Both targets are scratch ones.
func (d *Store) Extract(ctx context.Context, s *state.State, server, database Target, from state.Snapshot) (out Dumped, err error) {
	carrier, ok := server.Module.(activate.Carrier)
	if !ok {
		return out, fmt.Errorf("type %q: its services carry no databases", server.Instance.Type)
	}
	err = server.Stage.Try(ctx, 0, func(ctx context.Context) error {
		p, err := d.unpackForTest(ctx, s, server, from, false)
		if err != nil {
			return err
		}
		return carrier.ServePayload(ctx, server.Instance, p, string(server.Stage), func(ctx context.Context, sockets string) error {
			database.Instance.CarrierSockets, database.Instance.Known = sockets, true
			out, err = d.Dump(ctx, s, database, Running)
			return err
		})
	})
	if from.Facts == "" { // it is from elsewhere, so it is loaded like an archive
		out.Snapshot.Facts, out.Snapshot.Ownership = "", true
	}
	return out, err
}
