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
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/keyring"
	"github.com/isonomia-mesh/isonomia/node/trust"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// restartPause follows a failure that could not be recorded in the log.
const restartPause = 2 * time.Second

// Replica is this node's part in the replicated log.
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

// Config is what a Manager needs.
type Config struct {
	Replica Replica
	Keys    Keys
	Store   *snapshotstore.Store
	// Sources returns those of the given nodes that are up, except this one. nil stands for all nodes.
	Sources func(nodes []string) []snapshotstore.Source
	// RoundTrips returns the latest round trips to the nodes that uploads must not cut off.
	RoundTrips func() map[string]time.Duration
	// NotSharing returns the names of the managers for which SharesDirectory fails.
	NotSharing func(ctx context.Context, remote string) []string
	Emit       func(api.Event)
	Log        *slog.Logger
}

// Manager does the cluster's work on remotes. Its methods work only on the leader.
type Manager struct {
	cfg      Config
	now      func() time.Time // dates what is written to remotes
	uploads  sync.Map         // api.BackupProgress by the name of the remote
	sources  sync.Map         // the *state.State that is being backed up, by the name of the remote
	workers  sync.Map         // *worker with a claim, by the name of the remote
	streamed sync.Map         // when each *state.Snapshot was deposited that may not be in State yet
}

// New returns a Manager that does nothing before Lead.
func New(cfg Config) *Manager { return &Manager{cfg: cfg, now: time.Now} }

func (m *Manager) keyring() keyring.Keyring {
	return keyring.New(m.cfg.Replica.State, m.cfg.Keys.ManagersKeys)
}

// Lead works on each remote apart from the others, until ctx ends with the term.
func (m *Manager) Lead(ctx context.Context, _ uint64) {
	changed, stop := m.cfg.Replica.Watch()
	defer stop()
	var workers sync.WaitGroup
	defer workers.Wait()
	var running sync.Map // names
	ended := make(chan struct{}, 1)
	for ctx.Err() == nil {
		s := m.cfg.Replica.State()
		for name := range s.Remotes.Refs("") {
			if keyring.Exposed(s.Cluster) { // a removed manager would know a new key
				break
			}
			if _, has := running.LoadOrStore(name, true); has {
				continue
			}
			workers.Go(func() {
				m.serve(ctx, s, name)
				running.Delete(name)
				select {
				case ended <- struct{}{}:
				default:
				}
			})
		}
		wait.Until(ctx, time.Time{}, changed, ended)
	}
}

// serve works on a remote as long as its settings and the holders of its keys are those of s.
func (m *Manager) serve(ctx context.Context, s *state.State, name string) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	w := &worker{Manager: m, remote: s.Remotes.At(name), cluster: s.Cluster}
	watching.Go(func() {
		defer cancel()
		changed, stop := m.cfg.Replica.Watch()
		defer stop()
		for ctx.Err() == nil && !w.superseded(m.cfg.Replica.State()) {
			wait.Until(ctx, time.Time{}, changed)
		}
	})
	if err := w.run(ctx); err != nil && ctx.Err() == nil && !w.superseded(m.cfg.Replica.State()) {
		m.cfg.Log.Warn("a task on a backup remote failed", "remote", name, "err", err)
		wait.For(ctx, restartPause)
	}
}

// propose commits one entry, and returns its index.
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

// Uploading returns the keys of the snapshots that the backups under way need. Retention must spare them, or a backup
// that takes longer than they are kept would never be whole.
func (m *Manager) Uploading() map[string]bool {
	keys := map[string]bool{}
	for name, source := range m.sources.Range {
		s := source.(*state.State)
		maps.Copy(keys, plan.CutsForBackup(s, name.(string)))
		for _, component := range plan.BackedUp(s, name.(string)) {
			for _, snap := range plan.BackupSnapshots(s.ComponentSnapshots(component)) {
				keys[snap.Key()] = true
			}
		}
	}
	return keys
}
