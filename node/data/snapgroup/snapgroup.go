// Package snapgroup takes snapshots of data that is in use, on request, on schedule and before updates.
//
// Each such snapshot belongs to a snapshot group (a "cut" in State) of one or more stores: the volumes and databases of an application.
// One node leads the group. It asks the stores' nodes to take part, and they meet at its barrier. No node resumes its services before all
// nodes have frozen theirs and the WAL archives have recorded their positions, so all snapshots show the same moment.
package snapgroup

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/data/forecast"
	"github.com/isonomia-mesh/isonomia/node/data/wal"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// Cluster gives access to this node's copy of the replicated cluster State.
type Cluster interface {
	State() *state.State
	Read(context.Context) (*state.State, error) // returns the cluster State once it is as new as the leader's
}

// Config holds the dependencies of a Manager.
type Config struct {
	Node, Name string // this node's id and name
	Dir        string // the node's data directory
	Cluster    Cluster
	Peers      *rpc.Client
	States     *data.Store
	Archives   *wal.Manager // Manager.Run also runs the WAL archiver
	Log        *slog.Logger
	Instances

	Emit          func(kind string, r state.InstanceSpec, format string, args ...any)
	Record        func(ctx context.Context, snap state.Snapshot, foreign bool) (added state.Snapshot, isNew bool, err error)
	EvictPackages func(ctx context.Context, free int64) // deletes old packages to free disk space; may be nil
}

// Instances has the agent's operations on the instances of this node.
type Instances struct {
	// CheckHostPath returns why a host path cannot be saved at the moment, and nil for any other data.
	CheckHostPath func(context.Context, *state.State, state.InstanceSpec) error
	// EachManaged keeps visiting the instances with managed data, until the context ends.
	EachManaged func(context.Context, func(*state.State, state.Instance))
	// Hold keeps the agent's reconcile loop from changing an instance until done is called.
	Hold func(context.Context, state.Instance) (s *state.State, done func(), err error)
	// Changing returns the error for an instance that is between two phases, and IsChanging recognises that error.
	Changing   func(state.Instance) error
	IsChanging func(error) bool
	// Writers returns the keys of the instances that write an instance's data, and whether to freeze them instead of stopping the instance.
	Writers      func(*state.State, state.Instance) (keys []string, freezes bool)
	WhileStopped func(context.Context, state.Instance, func(context.Context) error) (pause time.Duration, err error)
	WhileFrozen  func(ctx context.Context, stores []state.Instance, writers []string, f func(frozenAt time.Time)) (pause time.Duration, err error)
	// ExcludeOneOffs keeps one-off commands away from a service's data until admit is called.
	ExcludeOneOffs func(system, service string) (admit func())
	FlushDatabases func(context.Context, *state.State, state.InstanceSpec) (flushed bool)
	Dump           func(context.Context, *state.State, state.Instance, data.Users) (data.Dumped, error)
	Target         func(*state.State, state.Instance) (data.Target, error)
	Process        func(key string) reconcile.Process
	// IsMirrorUnavailable reports whether an instance's data is on a mirror that is not mounted here, or that is blocking writes.
	IsMirrorUnavailable func(state.InstanceSpec) bool
	MirrorDir           func(system, service string) string
}

// Manager leads and takes part in the snapshot groups of one node.
type Manager struct {
	cfg             Config
	forecasts       *forecast.Forecaster
	schedule        snapshotSchedule
	storeLocks      locks.ByName  // held, by instance key, while a snapshot group works on a volume or database
	barriers        sync.Map      // a barrierWaitFunc by ticket, for the snapshot groups that this node leads
	updateSnapshots sync.Map      // a preUpdateSnapshotStatus for each service's data, by custody key
	ended           chan struct{} // closed when Run ends
}

// New returns a Manager that takes no scheduled snapshots before Run.
func New(cfg Config) *Manager {
	return &Manager{cfg: cfg, forecasts: forecast.New(cfg.Node, cfg.States), ended: make(chan struct{}),
		schedule: snapshotSchedule{running: map[*rpc.CutRequest]bool{}, failed: map[string]missedSnapshot{}}}
}

// Taken describes a snapshot that was just taken and recorded in the cluster State.
type Taken struct {
	Snapshot state.Snapshot
	New      bool          // false if the cluster already had a snapshot of the same data
	Pause    time.Duration // how long the service was paused or stopped
	Left     []string      // descriptions of the data that the snapshot omits
}

// TakeOne takes a requested snapshot of one instance's data.
func (m *Manager) TakeOne(ctx context.Context, r state.Instance, why string) (Taken, error) {
	if snapshots.IsArchiving(r) {
		return m.takeWALSnapshot(ctx, r, why)
	}
	s := m.cfg.Cluster.State()
	return m.Take(ctx, s, rpc.CutRequest{System: r.System, Service: r.Service, Parts: snapshots.AskedCut(s, r, nil, time.Now()), Why: why})
}

// TakeTogether takes a requested snapshot group, whose parts may be on several nodes. It returns the snapshots of the wanted parts, in order. If one
// part fails, the others still get their snapshots.
func (m *Manager) TakeTogether(ctx context.Context, s *state.State, parts []snapshots.CutPart, why string) (taken []Taken, err error) {
	r := s.Instances.At(parts[0].Key)
	q := rpc.CutRequest{System: r.System, Service: r.Service, Parts: parts, Why: why, ForAll: true}
	outcomes := m.leadGroup(ctx, s, q)
	for _, part := range q.Parts {
		switch got := outcomes[part.Key]; {
		case !part.Wanted:
		case got.err != nil:
			err = errors.Join(err, got.err)
		default:
			taken = append(taken, got.Taken)
		}
	}
	return taken, err
}

func (m *Manager) takeWALSnapshot(ctx context.Context, r state.Instance, why string) (Taken, error) {
	snap, err := m.cfg.Archives.Snapshot(ctx, r, func(x *state.Snapshot) { x.Why, x.Archive.Routine = why, why == wal.WhyRoutine })
	return Taken{Snapshot: snap, New: true}, err
}

// capturePausedData pins the present data of r, whose writers are paused. The caller resumes them, and then calls finish once.
func (m *Manager) capturePausedData(ctx context.Context, s *state.State, r state.Instance) (finish func(context.Context) (data.Dumped, error), err error) {
	t, err := m.cfg.Target(s, r)
	if err != nil {
		return nil, err
	}
	return m.cfg.States.Capture(ctx, s, t)
}
