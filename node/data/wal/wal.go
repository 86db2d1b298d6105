// Package wal archives the write-ahead log (WAL) of the database servers on a node. A snapshot of a running server is a chain: a base backup and all
// WAL written since. Taking a snapshot does not reserve the instance, so a base backup never delays a repair or a switchover; the backup fails
// instead, and is repeated.
package wal

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// WhyRoutine is the reason recorded for a snapshot that only adds recent WAL to a chain. The next snapshot replaces such a snapshot.
const WhyRoutine = "archive"

const (
	archiveCheckInterval = 5 * time.Second
	// maxSpooledSegments is the number of waiting WAL segments at which archiving starts ahead of its schedule.
	maxSpooledSegments = 16
	// maxBaseBackupBackoff is the longest pause before a failed base backup is retried.
	maxBaseBackupBackoff = 5 * time.Minute
)

// Cluster gives access to this node's copy of the replicated cluster State.
type Cluster interface {
	State() *state.State
	Watch() (changed <-chan struct{}, stop func())
	Read(context.Context) (*state.State, error) // returns a State that is as new as the leader's
}

// Config holds the dependencies of a Manager.
type Config struct {
	Node    string
	Cluster Cluster
	Modules map[string]activate.Archiver // archiving modules by service type, which is also the last part of a server's data key (custody key)
	Store   *data.Store
	Log     *slog.Logger

	Emit     func(kind string, r state.InstanceSpec, format string, args ...any)
	StateDir func(component string) string
	Target   func(*state.State, state.Instance) (data.Target, error)
	// Record adds a snapshot to the cluster's list of snapshots. It fails unless the instance is still active.
	Record func(context.Context, state.InstanceSpec, state.Snapshot) (state.Snapshot, error)
}

// Manager archives the WAL of the database servers on this node.
type Manager struct {
	cfg       Config
	archivers sync.Map // an *archiver for each database server, by the key of its data (custody key)
}

// New returns a Manager. Automatic archiving starts only with Run.
func New(cfg Config) *Manager { return &Manager{cfg: cfg} }

type archiver struct {
	busy             chan struct{} // capacity 1: held while a snapshot is taken and recorded; guards the fields below
	cut              engine.Cut    // the WAL position up to which a snapshot was last recorded
	lastChecked      time.Time     // when the server was last checked for new writes
	replicaSyncIndex uint64        // Raft index at which a replica last came into sync, as of the last time WAL was archived
	wal              archiveFailureTracker
	base             archiveFailureTracker
}

type archiveFailureTracker struct {
	why          atomic.Pointer[string] // the error, set from the second failure on, because a server restart can cause a single failure
	since, retry time.Time
}

func (f *archiveFailureTracker) recordResult(err error, longestPause time.Duration) {
	switch now := time.Now(); {
	case err == nil:
		f.since, f.retry = time.Time{}, time.Time{}
		f.why.Store(nil)
	case f.since.IsZero():
		f.since, f.retry = now, now.Add(archiveCheckInterval)
	default:
		f.retry = now.Add(min(now.Sub(f.since), longestPause))
		f.why.Store(new(state.BriefReason(err.Error())))
	}
}

func (m *Manager) archiverOf(component string) *archiver {
	ar, _ := m.archivers.LoadOrStore(component, &archiver{busy: make(chan struct{}, 1)})
	return ar.(*archiver)
}

// Run archives the WAL of this node's primaries, and deletes archived segments from the spool directories of its primaries and replicas.
func (m *Manager) Run(ctx context.Context) {
	changed, stop := m.cfg.Cluster.Watch()
	defer stop()
	var working sync.WaitGroup
	defer working.Wait()
	for ctx.Err() == nil {
		var again time.Time
		for component, all := range m.cfg.Cluster.State().Replication.All() {
			if _, replica := all.Replica(m.cfg.Node); !replica && all.Primary != m.cfg.Node || state.IsMirror(component) {
				continue
			}
			again = time.Now().Add(archiveCheckInterval)
			ar := m.archiverOf(component)
			select {
			case ar.busy <- struct{}{}:
				working.Go(func() {
					defer func() { <-ar.busy }()
					m.archiveIfDue(ctx, ar, component)
				})
			default:
			}
		}
		wait.Until(ctx, again, changed)
	}
}

func (m *Manager) archiveIfDue(ctx context.Context, ar *archiver, component string) {
	system, service, container := state.SplitCustodyKey(component)
	module, archives := m.cfg.Modules[container]
	if !archives {
		return
	}
	s, l, now := m.cfg.Cluster.State(), module.Spool(m.cfg.StateDir(component)), time.Now()
	spooled, err := l.PruneSpool(func(lineage string) string { return snapshots.ArchivedWAL(s, component, lineage, m.cfg.Node) })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.cfg.Log.Warn("cannot delete old files from the WAL spool directory", "component", component, "err", err)
	}
	r, active := reconcile.ActiveOn(s, m.cfg.Node, system, service, container)
	if !active || s.Custody.At(component).Node != m.cfg.Node || !l.Runs() {
		ar.wal.recordResult(nil, 0)
		ar.base.recordResult(nil, 0)
		return
	}
	lineage, _ := l.Lineage() // an error here recurs and is reported in archiveWALToChain
	head, open := snapshots.OpenChain(s, component, lineage)
	base := (!open || snapshots.BaseBackupDue(s, head, now) && !r.Obsolete) && now.After(ar.base.retry)
	joined := ar.replicaSyncIndex < lastReplicaSyncIndex(s, component) // a new replica lacks the WAL from before it was cloned
	// Archive soon after a database starts, because a restore drill needs a recoverable time at which the database was running.
	due := spooled >= maxSpooledSegments || !ar.wal.since.IsZero() || snapshots.StartedSince(s, r, head.Archive.Until, now) || snapshots.LacksDatabase(s, head)
	if !due && now.Sub(ar.lastChecked) >= snapshots.ArchiveEvery {
		activity, _ := l.Activity(ctx) // an error here also recurs in archiveWALToChain
		ar.lastChecked, due = now, spooled > 0 || activity != ar.cut.Activity
	}
	calm := now.Sub(r.At).Abs() >= archiveCheckInterval && now.Sub(ar.cut.At).Abs() >= archiveCheckInterval // wait a little after a start or switchover: archiving delays commits, and many are waiting then
	extend := open && (joined || due && calm)
	if now.After(ar.wal.retry) && (base || extend) {
		how := archivePartialSegment
		if base {
			how = archiveWithBaseBackup
		} else if joined {
			how = archiveWholeSegment
		}
		if _, err := m.archiveWALToChain(ctx, ar, r, how, nil); err != nil && ctx.Err() == nil {
			m.cfg.Log.Warn("archiving a database's WAL failed", "service", service, "err", err)
		}
	}
}

func lastReplicaSyncIndex(s *state.State, component string) (index uint64) {
	for _, replica := range s.Replication.At(component).Replicas {
		if replica.Status == state.Sync {
			index = max(index, replica.Revision)
		}
	}
	return index
}

// Snapshot takes a snapshot of a running server now. label records who asked for it; if label is nil, the next snapshot replaces this one.
func (m *Manager) Snapshot(ctx context.Context, r state.Instance, label func(*state.Snapshot)) (state.Snapshot, error) {
	ar := m.archiverOf(r.CustodyKey())
	select {
	case ar.busy <- struct{}{}:
	case <-ctx.Done():
		return state.Snapshot{}, context.Cause(ctx)
	}
	defer func() { <-ar.busy }()
	s := m.cfg.Cluster.State()
	newest, _ := s.NewestSnapshot(r.CustodyKey(), nil)
	if label != nil && snapshots.ChainVerdict(s, newest).Bad() {
		return m.archiveWALToChain(ctx, ar, r, archiveWithBaseBackup, label)
	}
	return m.archiveWALToChain(ctx, ar, r, archiveWholeSegment, label)
}

// Failures returns the error of each server whose archiving keeps failing, by the server's custody key.
func (m *Manager) Failures() map[string]string {
	all := map[string]string{}
	for component, known := range m.archivers.Range {
		ar := known.(*archiver)
		if why := cmp.Or(ar.wal.why.Load(), ar.base.why.Load()); why != nil {
			all[component.(string)] = *why
		}
	}
	return all
}
