// Package wal archives the servers on a node. The snapshots of a running server are chains: a base backup and all WAL since.
// Taking one does not reserve the instance, so a base backup does not hold up a repair or a switchover: it fails, and is repeated.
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
	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// WhyRoutine is the reason for a snapshot that only brings a chain up to date, so that the next one supersedes it.
const WhyRoutine = "archive"

const (
	turnEvery = 5 * time.Second
	// spoolBatch is how many segments may wait for the next turn.
	spoolBatch = 16
	// baseRetry bounds the pause after failed base backups.
	baseRetry = 5 * time.Minute
)

// Cluster is this node's copy of State.
type Cluster interface {
	State() *state.State
	Watch() (changed <-chan struct{}, stop func())
	Read(context.Context) (*state.State, error) // State as new as the leader's
}

// Config is what a Manager needs.
type Config struct {
	Node    string // this node's id
	Cluster Cluster
	Modules map[string]activate.Archiver // by type, which is the container in a server's custody key
	Store   *data.Store
	Log     *slog.Logger

	Emit     func(kind string, r state.InstanceSpec, format string, args ...any)
	StateDir func(component string) string
	Target   func(*state.State, state.Instance) (data.Target, error)
	// Record adds a snapshot to the catalogue. It fails unless the instance is still active.
	Record func(context.Context, state.InstanceSpec, state.Snapshot) (state.Snapshot, error)
}

// Manager keeps the archives of the servers on this node.
type Manager struct {
	cfg       Config
	archivers sync.Map // *archiver by custody key
}

// New returns a Manager that does nothing by itself before Run.
func New(cfg Config) *Manager { return &Manager{cfg: cfg} }

// archiver is what this node knows of the archive of one server.
type archiver struct {
	turn    chan struct{} // capacity 1: a snapshot is being taken and recorded; guards the times and the cut
	cut     engine.Cut    // the last one that is in the catalogue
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
		f.since, f.retry = now, now.Add(turnEvery)
	default:
		f.retry = now.Add(min(now.Sub(f.since), longestPause))
		f.why.Store(new(state.BriefReason(err.Error())))
	}
}

func (m *Manager) archiverOf(component string) *archiver {
	ar, _ := m.archivers.LoadOrStore(component, &archiver{turn: make(chan struct{}, 1)})
	return ar.(*archiver)
}

// Run adds to the chains of this node's primaries, and prunes the spools of those and of its replicas.
func (m *Manager) Run(ctx context.Context) {
	changed, stop := m.cfg.Cluster.Watch()
	defer stop()
	var working sync.WaitGroup
	defer working.Wait()
	for {
		var again <-chan time.Time
		for component, all := range m.cfg.Cluster.State().Replication.All() {
			if _, replica := all.Replica(m.cfg.Node); !replica && all.Primary != m.cfg.Node || state.IsMirror(component) {
				continue
			}
			again = time.After(turnEvery)
			ar := m.archiverOf(component)
			select {
			case ar.turn <- struct{}{}:
				working.Go(func() {
					defer func() { <-ar.turn }()
					m.archiveDue(ctx, ar, component)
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
func (m *Manager) archiveDue(ctx context.Context, ar *archiver, component string) {
	system, service, container := state.SplitCustodyKey(component)
	module, archives := m.cfg.Modules[container]
	if !archives {
		return
	}
	s, l, now := m.cfg.Cluster.State(), module.Spool(m.cfg.StateDir(component)), time.Now()
	spooled, err := l.PruneSpool(func(lineage string) string { return plan.ArchivedWAL(s, component, lineage, m.cfg.Node) })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.cfg.Log.Warn("cannot delete old files from the WAL spool directory", "component", component, "err", err)
	}
	r, active := reconcile.ActiveOn(s, m.cfg.Node, system, service, container)
	if !active || s.Custody.At(component).Node != m.cfg.Node || !l.Runs() {
		ar.wal.note(nil, 0)
		ar.base.note(nil, 0)
		return
	}
	lineage, _ := l.Lineage() // the cut reports it
	head, open := plan.OpenChain(s, component, lineage)
	base := (!open || plan.BaseBackupDue(s, head, now) && !r.Obsolete) && now.After(ar.base.retry)
	joined := ar.members < lastJoined(s, component) // a new replica lacks the WAL from before its clone
	// A drill needs a time at which the databases ran.
	due := spooled >= spoolBatch || !ar.wal.since.IsZero() || plan.StartedSince(s, r, head.Archive.Until, now) || plan.LacksDatabase(s, head)
	if !due && now.Sub(ar.looked) >= plan.ArchiveEvery {
		activity, _ := l.Activity(ctx) // likewise
		ar.looked, due = now, spooled > 0 || activity != ar.cut.Activity
	}
	calm := now.Sub(r.At).Abs() >= turnEvery && now.Sub(ar.cut.At).Abs() >= turnEvery // a cut delays commits, of which a switchover leaves many
	extend := open && (joined || due && calm)
	if now.After(ar.wal.retry) && (base || extend) {
		how := withinSegment
		if base {
			how = withBase
		} else if joined {
			how = wholeSegment
		}
		if _, err := m.addToChain(ctx, ar, r, how, nil); err != nil && ctx.Err() == nil {
			m.cfg.Log.Warn("archiving a database's WAL failed", "service", service, "err", err)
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

// Snapshot takes a snapshot of a running server now. label says who asked for it; without one the next supersedes it.
func (m *Manager) Snapshot(ctx context.Context, r state.Instance, label func(*state.Snapshot)) (state.Snapshot, error) {
	ar := m.archiverOf(r.CustodyKey())
	select {
	case ar.turn <- struct{}{}:
	case <-ctx.Done():
		return state.Snapshot{}, context.Cause(ctx)
	}
	defer func() { <-ar.turn }()
	s := m.cfg.Cluster.State()
	newest, _ := s.NewestSnapshot(r.CustodyKey(), nil)
	if label != nil && plan.ChainVerdict(s, newest).Bad() {
		return m.addToChain(ctx, ar, r, withBase, label)
	}
	return m.addToChain(ctx, ar, r, wholeSegment, label)
}

// Failures returns why archives are stuck, by custody key.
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
