package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/pgserver"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// The snapshots of a running PostgreSQL server are chains. Taking one does not reserve the instance, so a base backup does not
// hold up a repair or a switchover: it fails, and is repeated.

// WhyArchive is the reason for a snapshot that only brings a chain up to date, so that the next one supersedes it.
const WhyArchive = "archive"

const (
	// spoolBatch is how many segments may wait for the next turn.
	spoolBatch = 16
	// archivePatience is how long a deployment or a switchover waits for the archive, which may be busy with a base backup.
	archivePatience = 10 * time.Second
)

// archiver is what this node knows of the archive of one server.
type archiver struct {
	turn    chan struct{} // capacity 1: a snapshot is being taken and recorded; guards the times and the cut
	cut     pgserver.Cut  // the last one that is in the catalogue
	looked  time.Time     // when the server was last asked for writes
	members uint64        // lastJoined at the last cut
	wal     archiveFailure
	base    archiveFailure
}

// archiveFailure is a run of failures.
type archiveFailure struct {
	why          atomic.Pointer[string] // from the second on: a restart of the server explains one
	since, retry time.Time
}

func (f *archiveFailure) note(err error, longestPause time.Duration) {
	switch now := time.Now(); {
	case err == nil:
		f.since, f.retry = time.Time{}, time.Time{}
		f.why.Store(nil)
	case f.since.IsZero():
		f.since, f.retry = now, now.Add(keepEvery)
	default:
		f.retry = now.Add(min(now.Sub(f.since), longestPause))
		f.why.Store(new(briefly(err)))
	}
}

func (a *Agent) archiverOf(component string) *archiver {
	ar, _ := a.schedule.archivers.LoadOrStore(component, &archiver{turn: make(chan struct{}, 1)})
	return ar.(*archiver)
}

// keepArchives adds to the chains of this node's primaries, and prunes the spools of those and of its replicas.
func (a *Agent) keepArchives(ctx context.Context) {
	changed, stop := a.cfg.Replica.Watch()
	defer stop()
	var working sync.WaitGroup
	defer working.Wait()
	for {
		var again <-chan time.Time
		for component, all := range a.cfg.Replica.State().Replication.All() {
			if _, replica := all.Replica(a.cfg.Node); !replica && all.Primary != a.cfg.Node {
				continue
			}
			again = time.After(keepEvery)
			ar := a.archiverOf(component)
			select {
			case ar.turn <- struct{}{}:
				working.Go(func() {
					defer func() { <-ar.turn }()
					a.archiveDue(ctx, ar, component)
				})
			default:
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-again:
		}
	}
}

// archiveDue does what is due for one server.
func (a *Agent) archiveDue(ctx context.Context, ar *archiver, component string) {
	s, l, now := a.cfg.Replica.State(), a.instances.dir.server(component), time.Now()
	spooled, err := l.PruneSpool(func(lineage string) string { return plan.ArchivedWAL(s, component, lineage, a.cfg.Node) })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		a.cfg.Log.Warn("pruning the spool of WAL", "component", component, "err", err)
	}
	system, service, container := state.SplitCustodyKey(component)
	r, active := reconcile.ActiveOn(s, a.cfg.Node, system, service, container)
	if !active || s.Custody.At(component).Node != a.cfg.Node || !l.Runs() {
		ar.wal.note(nil, 0)
		ar.base.note(nil, 0)
		return
	}
	lineage, _ := l.Lineage() // the cut reports it
	head, open := plan.OpenChain(s, component, lineage)
	base := (!open || plan.BaseBackupDue(s, head, now) && !r.Obsolete) && now.After(ar.base.retry)
	joined := ar.members < lastJoined(s, component) // a new replica lacks the WAL from before its clone
	// A drill needs a time at which the databases ran.
	due := spooled >= spoolBatch || !ar.wal.since.IsZero() || plan.StartedSince(s, r, head.Archive.Until, now)
	if !due && now.Sub(ar.looked) >= plan.ArchiveEvery {
		activity, _ := l.Activity(ctx) // likewise
		ar.looked, due = now, spooled > 0 || activity != ar.cut.Activity
	}
	calm := now.Sub(r.At).Abs() >= keepEvery && now.Sub(ar.cut.At).Abs() >= keepEvery // a cut delays commits, of which a switchover leaves many
	if now.After(ar.wal.retry) && (base || open && (joined || due && calm)) {
		if _, err := a.addToChain(ctx, ar, r, base, nil); err != nil && ctx.Err() == nil {
			a.cfg.Log.Warn("archiving", "service", service, "err", err)
		}
	}
}

// lastJoined returns the log index at which a replica last came into sync.
func lastJoined(s *state.State, component string) (index uint64) {
	for _, replica := range s.Replication.At(component).Replicas {
		if replica.Status == state.Sync {
			index = max(index, replica.Revision)
		}
	}
	return index
}

// archive takes a snapshot of a running server now. label says who asked for it; without one the next supersedes it.
func (a *Agent) archive(ctx context.Context, r state.Instance, label func(*state.Snapshot)) (state.Snapshot, error) {
	ar := a.archiverOf(r.CustodyKey())
	select {
	case ar.turn <- struct{}{}:
	case <-ctx.Done():
		return state.Snapshot{}, context.Cause(ctx)
	}
	defer func() { <-ar.turn }()
	s := a.cfg.Replica.State()
	newest, _ := s.NewestSnapshot(r.CustodyKey(), nil)
	return a.addToChain(ctx, ar, r, label != nil && plan.ChainVerdict(s, newest).Bad(), label)
}

// archiveAhead is archive ahead of a generation. A stuck archive holds up no deployment, which may be its cure: what could
// damage the server's data takes a final snapshot anyway.
func (a *Agent) archiveAhead(ctx context.Context, s *state.State, r state.Instance, generation uint64) error {
	brief, cancel := context.WithTimeout(ctx, archivePatience)
	defer cancel()
	_, err := a.archive(brief, r, func(x *state.Snapshot) {
		x.Why, x.Before = reconcile.WhyAhead(s, r.CustodyKey(), generation), generation
	})
	if err != nil {
		a.cfg.emit("state-failed", r.InstanceSpec, "no snapshot ahead of generation %d: %v", generation, err)
	}
	return ctx.Err()
}

// archiveBeforeSwitchover adds the WAL that the next primary may lack. After a failure that one begins a new chain.
func (a *Agent) archiveBeforeSwitchover(ctx context.Context, r state.Instance) {
	ctx, cancel := context.WithTimeout(ctx, archivePatience)
	defer cancel()
	if _, err := a.archive(ctx, r, nil); err != nil {
		a.cfg.Log.Warn("archiving before a switchover", "service", r.Service, "err", err)
	}
}

// chainWork is one turn of an archiver.
type chainWork struct {
	*Agent
	state  *state.State
	target data.Target
	server pgserver.Server
	cut    pgserver.Cut
	head   state.Snapshot // of the open chain; no ID: there is none
	gap    time.Time      // where a chain ends that cannot be continued
}

// addToChain adds the newest WAL to the server's chain. It then begins a new one, if it must or base is set.
func (a *Agent) addToChain(ctx context.Context, ar *archiver, r state.Instance, base bool, label func(*state.Snapshot)) (state.Snapshot, error) {
	w := &chainWork{Agent: a}
	err := w.open(ctx, r)
	if err == nil && base {
		err = w.extend(ctx, nil)
	} else if err == nil {
		err = w.extend(ctx, label)
	}
	if err == nil && (base || w.head.ID == "") {
		err = w.begin(ctx, label)
		if ar.base.note(err, retryFailed); w.head.ID != "" && err != nil { // the old chain goes on
			ar.wal.note(nil, 0)
			return w.head, err
		}
	}
	if ar.wal.note(err, plan.ArchiveEvery); err == nil {
		ar.cut, ar.looked, ar.members = w.cut, time.Now(), lastJoined(w.state, r.CustodyKey())
	}
	return w.head, err
}

func (w *chainWork) open(ctx context.Context, r state.Instance) (err error) {
	if w.state, err = w.cfg.Replica.Read(ctx); err != nil { // without a quorum nothing could be recorded
		return err
	}
	if w.target, err = w.instances.target(r.InstanceSpec, w.instances.of(w.state, r.InstanceSpec, r.Claim)); err != nil {
		return err
	}
	if w.server, err = pgserver.Open(ctx, w.target.Instance); err != nil {
		return err
	}
	w.cut, err = w.server.Cut(ctx)
	w.head, _ = plan.OpenChain(w.state, r.CustodyKey(), w.cut.Lineage)
	return err
}

// extend brings the open chain up to the cut, or closes it with a gap.
func (w *chainWork) extend(ctx context.Context, label func(*state.Snapshot)) error {
	if w.head.ID == "" {
		return nil
	}
	next, err := w.cfg.States.Extend(ctx, w.cfg.Replica.State(), w.server, w.head, w.cut)
	if errors.Is(err, pgserver.ErrGap) {
		w.cfg.emit(api.EventArchiveGap, w.target.Spec, "its archive cannot be continued after %s, so a base backup is taken: %v", w.head.Archive.Until.UTC().Format(time.RFC3339), err)
		w.head, w.gap = state.Snapshot{}, w.head.Archive.Until
		return nil
	}
	if err != nil {
		return fmt.Errorf("add WAL to snapshot %d: %w", w.head.Generation, err)
	}
	return w.record(ctx, next, label)
}

// begin takes a base backup. The chain before it gets the WAL of the meantime, so that no time is left out.
func (w *chainWork) begin(ctx context.Context, label func(*state.Snapshot)) error {
	snap, end, err := w.cfg.States.BaseBackup(ctx, w.state, w.target, w.server, w.cut)
	if err != nil {
		return fmt.Errorf("base backup: %w", err)
	}
	w.cut = end
	if err := w.extend(ctx, nil); err != nil {
		return err
	}
	snap.Archive.GapSince = w.gap
	return w.record(ctx, snap, label)
}

func (w *chainWork) record(ctx context.Context, snap state.Snapshot, label func(*state.Snapshot)) error {
	if w.cfg.Replica.State().Instances.At(w.target.Spec.Key).Phase != state.Active { // it must not count as newer than a final snapshot
		return w.changing(state.Instance{InstanceSpec: w.target.Spec})
	}
	if snap.Why, snap.Archive.Routine = WhyArchive, label == nil; label != nil {
		label(&snap)
	}
	// A database that is being loaded is not in the chain yet, so its dump must count as newer: see plan.ComesInCarrier.
	for r := range w.state.SystemRefs(snap.System) {
		dump, loading := w.state.SnapshotByID(r.CustodyKey(), w.state.Custody.At(r.CustodyKey()).Snapshot)
		if loading && r.Carrier == snap.CustodyKey() && !dump.At.After(snap.At) {
			snap.At = dump.At.Add(-time.Millisecond)
		}
	}
	snap, _, err := w.Catalogue.Add(ctx, snap, false)
	if err == nil {
		w.head = snap
	}
	return err
}

// tellArchiveFailures adds to observations why archives are stuck.
func (sc *schedule) tellArchiveFailures(s *state.State, all map[string]Observation) {
	for component, known := range sc.archivers.Range {
		ar := known.(*archiver)
		system, service, container := state.SplitCustodyKey(component.(string))
		r, _ := reconcile.ActiveOn(s, s.Custody.At(component.(string)).Node, system, service, container)
		why := cmp.Or(ar.wal.why.Load(), ar.base.why.Load())
		if ob, ok := all[r.Key]; ok && why != nil {
			ob.SnapshotFailure = *why
			all[r.Key] = ob
		}
	}
}

// Extract adds to the catalogue a dump of a carried database, as it is in a snapshot of its server.
func (a *Agent) Extract(ctx context.Context, s *state.State, server, database state.Instance, from state.Snapshot) (state.Snapshot, error) {
	var d data.Dumped
	err := context.Canceled
	a.withScratch(ctx, func() {
		outer, noServer := a.instances.scratchTarget(ctx, s, server)
		inner, noDatabase := a.instances.scratchTarget(ctx, s, database)
		if err = cmp.Or(noServer, noDatabase); err == nil {
			d, err = a.cfg.States.Extract(ctx, s, outer, inner, from)
		}
	})
	if errors.As(err, new(*activate.LostError)) {
		return from, &api.Error{Code: api.CodeNotFound, Where: database.Service, Message: fmt.Sprintf("the database of %s is not in %s %s", database.Service, server.Service, from.Why)}
	}
	if err != nil {
		return from, fmt.Errorf("take %s out of %s %s: %w", database.Service, server.Service, from.Why, err)
	}
	// As a stray it does not pass for the newest data, and a worker may add it. The target lets it expire.
	d.Snapshot.Why, d.Snapshot.Stray, d.Snapshot.Archive.Target = from.Why, true, cmp.Or(from.Archive.Target, from.At)
	snap, _, err := a.Catalogue.Add(ctx, d.Snapshot, true)
	return snap, err
}
