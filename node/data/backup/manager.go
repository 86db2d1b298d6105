package backup

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// workerRestartDelay is the pause before a remote's worker restarts after a failure that could not be recorded in the Raft log.
const workerRestartDelay = 2 * time.Second

// Replica gives access to this node's copy of the replicated State.
type Replica interface {
	State() *state.State
	Read(context.Context) (*state.State, error)
	Watch() (changed <-chan struct{}, stop func())
	ProposeLocal(context.Context, ...state.Command) ([]state.Result, error)
}

// Keys is the part of trust.Upkeep that backups need.
type Keys interface {
	ManagersKeys(state.Cluster) ([][]byte, error)
	RecoveryRecipients(state.Cluster) ([]trust.RecoveryRecipient, error)
}

// Config holds the dependencies of a Manager.
type Config struct {
	Replica Replica
	Keys    Keys
	Store   *snapshotstore.Store
	// Sources returns a source of objects for each of the given nodes that is up, except this node. A nil list means all nodes.
	Sources func(nodes []string) []snapshotstore.Source
	// RoundTrips returns the latest round-trip times to the nodes whose connections an upload must not starve.
	RoundTrips func() map[string]time.Duration
	// TakeFinalSnapshot has the node with an undeployed component's files take a snapshot of them.
	TakeFinalSnapshot func(ctx context.Context, component string) error
	// NotSharing returns the names of the managers that do not see the same directory for a file:// remote; see SharesDirectory.
	NotSharing func(ctx context.Context, remote string) []string
	Emit       func(api.Event)
	Log        *slog.Logger
}

// Manager runs the cluster's backups, prunes and checks on its backup remotes. Its methods work only on the leader.
type Manager struct {
	cfg             Config
	now             func() time.Time // the clock for timestamps written to remotes
	uploads         sync.Map         // api.BackupProgress by the name of the remote
	sources         sync.Map         // the *state.State that is being backed up, by the name of the remote
	workers         sync.Map         // the *remoteWorker that has claimed each backup remote, by the remote's name
	pendingDeposits sync.Map         // upload time of each *state.Snapshot that is on a backup remote, but may not be in State yet
}

// New returns a Manager. Its workers start only with Lead.
func New(cfg Config) *Manager { return &Manager{cfg: cfg, now: time.Now} }

func (m *Manager) managersKeyring() keyring.Keyring {
	return keyring.New(m.cfg.Replica.State, m.cfg.Keys.ManagersKeys)
}

// Lead runs an independent worker for each backup remote, until ctx ends with this node's term as leader.
func (m *Manager) Lead(ctx context.Context, _ uint64) {
	changed, stop := m.cfg.Replica.Watch()
	defer stop()
	var workers sync.WaitGroup
	defer workers.Wait()
	var running sync.Map // names of the remotes that have a worker
	ended := make(chan struct{}, 1)
	for ctx.Err() == nil {
		s := m.cfg.Replica.State()
		for name := range s.Remotes.Refs("") {
			if keyring.Exposed(s.Cluster) { // wait for the key rotation: a removed manager could still learn a new backup key
				break
			}
			if _, has := running.LoadOrStore(name, true); has {
				continue
			}
			workers.Go(func() {
				m.runWorker(ctx, s, name)
				running.Delete(name)
				wait.Wake(ended)
			})
		}
		wait.Until(ctx, time.Time{}, changed, ended)
	}
}

// runWorker works on a remote until its settings, or the set of managers that know its keys, differ from those in s.
func (m *Manager) runWorker(ctx context.Context, s *state.State, name string) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	w := &remoteWorker{Manager: m, remote: s.Remotes.At(name), cluster: s.Cluster}
	watching.Go(func() {
		defer cancel()
		wait.While(ctx, m.cfg.Replica.Watch, func() bool { return !w.isOutdated(m.cfg.Replica.State()) })
	})
	if err := w.run(ctx); err != nil && ctx.Err() == nil && !w.isOutdated(m.cfg.Replica.State()) {
		m.cfg.Log.Warn("a task on a backup remote failed", "remote", name, "err", err)
		wait.For(ctx, workerRestartDelay)
	}
}

func (m *Manager) propose(ctx context.Context, cmds ...state.Command) (uint64, error) {
	results, err := m.cfg.Replica.ProposeLocal(ctx, cmds...)
	if err != nil {
		return 0, err
	}
	return results[0].Index, results[0].Err()
}

// Progress lists the uploads that are under way.
func (m *Manager) Progress() []api.BackupProgress {
	all := []api.BackupProgress{}
	for _, p := range m.uploads.Range {
		all = append(all, p.(api.BackupProgress))
	}
	slices.SortFunc(all, func(a, b api.BackupProgress) int { return strings.Compare(a.Remote, b.Remote) })
	return all
}

// Uploading returns the keys of the snapshots that running backups need. Retention must not delete them, or a backup that takes longer than their
// lifetime could never complete.
func (m *Manager) Uploading() map[string]bool {
	keys := map[string]bool{}
	for name, source := range m.sources.Range {
		s := source.(*state.State)
		maps.Copy(keys, snapshots.CutsForBackup(s, name.(string)))
		for _, component := range snapshots.BackedUp(s, name.(string)) {
			for _, snap := range snapshots.BackupSnapshots(s.ComponentSnapshots(component)) {
				keys[snap.Key()] = true
			}
		}
	}
	return keys
}
