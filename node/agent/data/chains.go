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
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Extend returns the next snapshot of a chain (a base backup plus WAL), with the server's WAL up to the position to. The error is engine.ErrGap if
// the chain cannot be continued.
func (d *Store) Extend(ctx context.Context, s *state.State, server engine.ChainSource, head state.Snapshot, to engine.Cut) (state.Snapshot, error) {
	defer d.cfg.Objects.Hold().Release()
	wal, err := server.WAL(head.Archive.FirstWAL, head.Archive.LastWAL, to)
	if err != nil {
		return head, err
	}
	if !state.HeldByOther(s, head, "") {
		return head, fmt.Errorf("%w: no node that is up has snapshot %d", engine.ErrGap, head.Generation)
	}
	if err := d.fetchWALChain(ctx, s, head); err != nil {
		return head, err
	}
	next, err := d.extendWithFiles(ctx, head, wal)
	if lostOnRemote := head.Remote != "" && errors.Is(err, snapshotstore.ErrMissing); lostOnRemote {
		err = fmt.Errorf("%w: %w", engine.ErrGap, err)
	}
	next.Archive.Until, next.Archive.LastWAL = to.At, to.Segment
	return next, err
}

// fetchWALChain brings a chain's newest snapshot into the local store, unless the chain is extended directly on a backup remote.
func (d *Store) fetchWALChain(ctx context.Context, s *state.State, head state.Snapshot) error {
	if d.UseKey(s); snapshots.GrowsOnRemote(s, head) {
		return nil
	}
	if head.Remote != "" && !slices.Contains(head.Holders, d.cfg.Node) {
		return fmt.Errorf("%w: remote %s, which has snapshot %d, no longer accepts this service's data", engine.ErrGap, head.Remote, head.Generation)
	}
	err := d.Fetch(ctx, s, head)
	if err != nil && slices.Equal(head.Holders, []string{d.cfg.Node}) {
		if whole, looked := d.Has(ctx, head); looked == nil && !whole {
			return fmt.Errorf("%w: %w", engine.ErrGap, err)
		}
	}
	return err
}

// BaseBackup begins a new chain with a base backup of a target's running server, after a WAL position. It returns the position from which the chain
// is usable.
func (d *Store) BaseBackup(ctx context.Context, s *state.State, t Target, server engine.ChainSource, after engine.Cut) (snap state.Snapshot, end engine.Cut, err error) {
	return d.BaseBackupAcrossGap(ctx, s, t, server, after, state.Archive{})
}

// BaseBackupAcrossGap is BaseBackup for when the previous chain, unreached, is unavailable. The new chain also gets the WAL that would have continued
// that chain, if the server still has all of it; see state.Archive.Bridges. unreached may be zero.
func (d *Store) BaseBackupAcrossGap(ctx context.Context, s *state.State, t Target, server engine.ChainSource, after engine.Cut, unreached state.Archive) (snap state.Snapshot, end engine.Cut, err error) {
	d.UseKey(s)
	var bridges string
	out, err := d.storeStreamedSnapshot(ctx, snapshotStream{after: newestSnapshotOrStub(s, t), fill: func(draft *snapshotstore.Draft, key *[32]byte) (_ Dumped, err error) {
		var info snapshotstore.StateInfo
		if info, end, err = copyServerIntoDraft(ctx, draft, server, after); err != nil {
			return Dumped{}, err
		}
		if unreached.Chain != "" {
			if wal, missing := server.WAL(unreached.FirstWAL, unreached.LastWAL, end); missing == nil {
				if info, err = draft.AddTar(ctx, wal); err != nil {
					return Dumped{}, err
				}
				bridges = unreached.Chain
			}
		}
		defer d.stages.Lock(string(t.Stage))()
		return d.describe(ctx, s, t, activate.Payload{Facts: server.Facts(), Server: server.Version(), Schema: after.Lineage}, info, key, "")
	}})
	out.Snapshot.Archive = state.Archive{Chain: rand.Text(), Lineage: end.Lineage, From: end.At, Until: end.At, FirstWAL: end.Segment, LastWAL: end.Segment, Bridges: bridges}
	return out.Snapshot, end, err
}

// copyServerIntoDraft adds a base backup to a draft snapshot, followed by the WAL that the server wrote meanwhile.
func copyServerIntoDraft(ctx context.Context, draft *snapshotstore.Draft, server engine.ChainSource, after engine.Cut) (info snapshotstore.StateInfo, end engine.Cut, err error) {
	if _, err = draft.AddTar(ctx, func(w io.Writer) error { return server.BaseBackup(ctx, w) }); err != nil {
		return info, end, err
	}
	if end, err = server.Cut(ctx); err != nil {
		return info, end, err
	}
	if end.Lineage != after.Lineage {
		return info, end, errors.New("the database server was restored while it was being copied")
	}
	wal, err := server.WAL(after.Segment, after.Segment, end)
	if err == nil {
		info, err = draft.AddTar(ctx, wal)
	}
	return info, end, err
}

// WithTarget returns a stray snapshot that, when it is loaded, recovers a stored chain to the time at.
func (d *Store) WithTarget(ctx context.Context, chain state.Snapshot, at time.Time) (state.Snapshot, error) {
	snap, err := d.extendWithFiles(ctx, chain, func(w io.Writer) error {
		out, text := tar.NewWriter(w), formatRecoveryTarget(at)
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

// Bridge extends the earlier chain with the WAL that the later chain stored for the gap between them. The result is not added to the catalogue.
func (d *Store) Bridge(ctx context.Context, s *state.State, earlier, later state.Snapshot) (state.Snapshot, error) {
	if err := errors.Join(d.Fetch(ctx, s, earlier), d.Reach(ctx, s, later)); err != nil {
		return earlier, err
	}
	joined := earlier
	joined.Remote = "" // the chain is in the local store now
	for _, part := range []string{engine.WALDir, engine.EndFile, engine.TailFile} {
		var err error
		if joined, err = d.extendWithFiles(ctx, joined, func(w io.Writer) error { return d.Export(ctx, later, part, w) }); err != nil {
			return earlier, err
		}
	}
	joined.Generation = earlier.Generation
	return joined, nil
}

func setRecoveryTarget(p activate.Payload, at time.Time) error {
	return durable.WriteFile(filepath.Join(p.Dir, engine.TargetFile), formatRecoveryTarget(at), 0o600)
}

func formatRecoveryTarget(at time.Time) []byte { return at.UTC().AppendFormat(nil, time.RFC3339Nano) }

// extendWithFiles returns a new snapshot with the files of another snapshot plus those of a tar archive. If the local store lacks the old snapshot,
// the new one is also stored on its remote.
func (d *Store) extendWithFiles(ctx context.Context, of state.Snapshot, files func(io.Writer) error) (state.Snapshot, error) {
	base, err := snapshotstore.ParseID(of.ID)
	if err != nil {
		return of, err
	}
	st := snapshotStream{after: of, kind: streamOfWAL, fill: func(draft *snapshotstore.Draft, key *[32]byte) (Dumped, error) {
		if err := draft.BeginWith(ctx, base, func(w io.Writer) error { return d.Export(ctx, of, "", w) }); err != nil {
			return Dumped{}, err
		}
		info, err := draft.AddTar(ctx, files)
		now := time.Now().UTC()
		return Dumped{Snapshot: state.Snapshot{System: of.System, Service: of.Service, Container: of.Container, Type: of.Type, Facts: of.Facts, Server: of.Server, Schema: of.Schema, Archive: of.Archive,
			ID: info.Root.String(), Size: int64(info.Bytes), Stored: int64(info.Stored), Files: int64(info.Files), Node: d.cfg.Node, At: now, Checked: now, Encrypted: key != nil}}, err
	}}
	out, err := d.storeChainExtension(ctx, st)
	return out.Snapshot, err
}

func (d *Store) storeChainExtension(ctx context.Context, st snapshotStream) (Dumped, error) {
	of := st.after
	if of.Remote == "" {
		return d.storeStreamedSnapshot(ctx, st)
	}
	if _, err := d.Key(ctx, of.CustodyKey()); err != nil {
		return Dumped{}, err
	}
	if slices.Contains(of.Holders, d.cfg.Node) {
		if whole, _ := d.Has(ctx, of); whole { // an error of Has is ignored here, because the fetch below reports it
			return d.storeStreamedSnapshot(ctx, st)
		}
	}
	if err := d.fetchTree(ctx, of, of.ID, snapshotstore.FetchOptions{Outline: true}); err != nil {
		return Dumped{}, err
	}
	return d.runStreamAttempt(ctx, &streamAttempt{snapshotStream: st, remote: of.Remote, isSpilling: true})
}

// Extract dumps one database from a snapshot of its server, by starting a temporary server. Both targets must be temporary (scratch) instances.
func (d *Store) Extract(ctx context.Context, s *state.State, server, database Target, from state.Snapshot) (out Dumped, err error) {
	carrier, ok := server.Module.(activate.Carrier)
	if !ok {
		return out, fmt.Errorf("type %q: services of this type do not contain databases", server.Instance.Type)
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
	if from.Facts == "" { // the snapshot was imported, so its dump is loaded like an imported archive
		out.Snapshot.Facts, out.Snapshot.Ownership = "", true
	}
	return out, err
}
