package backup

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

// site is a cluster with the states a and b, whose log is in memory. It runs under synctest.
type site struct {
	*Manager
	t   *testing.T
	dir string // of the remote far

	ahead atomic.Int64 // by how much the dates on remotes are ahead of the clock
	reads atomic.Int64 // from a majority

	unreadable atomic.Bool // undeployed data cannot be read

	mu       sync.Mutex // guards what follows
	cluster  *modeltest.Cluster
	watchers []chan struct{}
	key      string // the recovery key
}

var must = testkit.Check

func newSite(t *testing.T, dir string) *site {
	store, err := snapshotstore.Open(t.TempDir(), snapshotstore.Options{})
	must(t, err)
	s := &site{t: t, dir: dir, cluster: modeltest.NewCluster(t, 1)}
	s.cluster.Upgrade()
	s.cluster.Run(modeltest.Service("a", "state {}") + modeltest.Service("b", "state {}"))
	s.cluster.S.Cluster.ID = rand.Text()
	s.newRecoveryKey()
	s.Manager = New(Config{Replica: s, Keys: s, Store: store, Log: slog.New(slog.NewTextHandler(t.Output(), nil)), Emit: func(e api.Event) { t.Log(e.Message) },
		Sources: func([]string) []snapshotstore.Source { return nil }, RoundTrips: func() map[string]time.Duration { return nil },
		TakeFinalSnapshot: s.takeFinalSnapshot, NotSharing: func(context.Context, string) []string { return nil }})
	s.now = func() time.Time { return time.Now().Add(time.Duration(s.ahead.Load())) }
	var leading sync.WaitGroup
	leading.Go(func() { s.Lead(t.Context(), 1) })
	t.Cleanup(func() {
		leading.Wait()
		store.Close()
	})
	return s
}

func siteWithRemote(t *testing.T) *site {
	s := newSite(t, t.TempDir())
	s.snapshot("a")
	s.snapshot("b")
	_, err := s.Add(t.Context(), api.RemoteRequest{Name: "far", URL: s.dir})
	must(t, err)
	return s
}

// outsideBubbles makes the shared compressors. Their channels would otherwise belong to the first bubble.
var outsideBubbles sync.Once

// onSite runs a test on a site whose remote has a backup of both states.
func onSite(t *testing.T, test func(t *testing.T, s *site)) {
	t.Parallel()
	outsideBubbles.Do(func() {
		s := siteWithRemote(t)
		s.do(state.TaskBackup, "")
		s.newest(s.key)
	})
	synctest.Test(t, func(t *testing.T) {
		s := siteWithRemote(t)
		pass(time.Minute)
		test(t, s)
	})
}

// pass advances the clock of the bubble.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (s *site) change(f func(*modeltest.Cluster)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster.Apply() // a copy, which f may change
	f(s.cluster)
	for _, w := range s.watchers {
		select {
		case w <- struct{}{}:
		default:
		}
	}
}

func (s *site) State() *state.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cluster.S
}

func (s *site) Read(context.Context) (*state.State, error) {
	s.reads.Add(1)
	return s.State(), nil
}

func (s *site) Watch() (<-chan struct{}, func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watchers = append(s.watchers, make(chan struct{}, 1))
	return s.watchers[len(s.watchers)-1], func() {}
}

func (s *site) ProposeLocal(_ context.Context, cmds ...state.Command) (results []state.Result, _ error) {
	if record, ok := cmds[0].(state.RecordTask); ok && record.Backup.ID != "" { // a date far ahead would make the next backup due
		record.Backup.At = record.Backup.At.Add(-time.Duration(s.ahead.Load()))
		cmds[0] = record
	}
	s.change(func(c *modeltest.Cluster) { results = c.Apply(cmds...) })
	return results, nil
}

func (*site) ManagersKeys(c state.Cluster) ([][]byte, error) {
	present, first := sha256.Sum256([]byte(c.ID+string(c.CA))), sha256.Sum256([]byte(c.ID))
	return [][]byte{present[:], first[:]}, nil
}

func (s *site) RecoveryRecipients(state.Cluster) ([]trust.RecoveryRecipient, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key, err := trust.ParseRecoveryKey(s.key)
	return []trust.RecoveryRecipient{{Recipient: key.Recipient, Signer: key.Signer}}, err
}

func (s *site) newRecoveryKey() {
	key, err := age.GenerateX25519Identity()
	must(s.t, err)
	s.change(func(c *modeltest.Cluster) {
		s.key, c.S.Cluster.Recovery.Recipient = key.String(), key.Recipient().String()
		c.S.Cluster.Recovery.Confirmed = time.Now()
	})
}

func (s *site) newData() state.Snapshot {
	dir := s.t.TempDir()
	must(s.t, os.WriteFile(filepath.Join(dir, "data"), []byte(strings.Repeat(rand.Text(), 100)), 0o600))
	tree, err := s.cfg.Store.PutTree(s.t.Context(), dir)
	must(s.t, err)
	return state.Snapshot{ID: tree.Root.String(), At: time.Now()}
}

func (s *site) snapshot(service string) {
	snap := s.newData()
	s.change(func(c *modeltest.Cluster) { c.AddSnapshot(service, snap) })
}

func (s *site) takeFinalSnapshot(ctx context.Context, component string) error {
	if s.unreadable.Load() {
		return syscall.EIO
	}
	snap := s.newData()
	snap.System, snap.Service, snap.Container = state.SplitCustodyKey(component)
	snap.Node = s.State().Custody.At(component).Node
	_, err := s.propose(ctx, state.TakeSnapshot{Snapshot: snap, Epoch: s.State().Nodes.At(snap.Node).Epoch})
	return err
}

func (s *site) far() state.Remote { return s.State().Remotes.At("far") }

// do requests a task, and expects a text in its failure and hint; "" stands for success.
func (s *site) do(task state.RemoteTask, failure string) {
	s.t.Helper()
	changed, _ := s.Watch()
	index, _ := s.propose(s.t.Context(), state.RequestTask{Name: "far", Task: task})
	for range changed {
		if out, ended := Outcome(s.State(), "far", task, index); ended {
			if (out.Failure == "") != (failure == "") || !strings.Contains(out.Failure+out.Hint, failure) {
				s.t.Fatalf("%s: %+v; want the failure %q", task, out, failure)
			}
			return
		}
	}
}

// newest returns the newest backup that a recovery key opens.
func (s *site) newest(recoveryKey string) (Backup, *state.State) {
	s.t.Helper()
	key, err := trust.ParseRecoveryKey(recoveryKey)
	must(s.t, err)
	r, err := Unlock(s.t.Context(), remote.URL{Scheme: remote.Directory, Path: s.dir}, remote.Login{}, key, false)
	must(s.t, err)
	defer r.Close()
	b, _, err := r.Newest(s.t.Context())
	must(s.t, err)
	then, err := r.State(s.t.Context(), b)
	must(s.t, err)
	return b, then
}
