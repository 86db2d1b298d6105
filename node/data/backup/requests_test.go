package backup

import (
	"crypto/rand"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

// bill counts requests by their kind.
type bill map[string]int

const (
	fences   = "fence"
	listings = "list" // pages
)

func (b bill) total() (sum int) {
	for _, n := range b {
		sum += n
	}
	return sum
}

// billOf returns the requests of f, on a server that lists so many objects at a time.
func billOf(bucket *remotetest.Proxy, page int, f func()) bill {
	var mu sync.Mutex
	b := bill{}
	bucket.Set(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		kind := r.Method
		if query := r.URL.Query(); strings.HasSuffix(query.Get("prefix"), writerMarkerPrefix) {
			kind = fences
		} else if query.Has("prefix") {
			kind = listings
		}
		mu.Lock()
		b[kind]++
		mu.Unlock()
		remotetest.Paged(page)(w, r, server)
	})
	defer bucket.Set(nil)
	f()
	mu.Lock()
	defer mu.Unlock()
	return maps.Clone(b)
}

const s3Page = 1000

// treeWithNewFile adds a file to a directory, and stores that.
func (s *site) treeWithNewFile(dir string) snapshotstore.ID {
	must(s.t, os.WriteFile(filepath.Join(dir, rand.Text()), []byte(strings.Repeat(rand.Text(), 400)), 0o600))
	tree, err := s.cfg.Store.PutTree(s.t.Context(), dir)
	must(s.t, err)
	return tree.Root
}

// stream deposits a snapshot of b as a node without room does, and returns it.
func (s *site) stream(root snapshotstore.ID) (node string, snap state.Snapshot) {
	r := s.State().ServiceInstances("default", "b")[0]
	s.change(func(c *modeltest.Cluster) {
		n := c.S.Nodes.At(r.Node)
		n.Server = true
		c.S.Nodes = c.S.Nodes.Set(r.Node, n)
	})
	snap = state.Snapshot{System: r.System, Service: r.Service, Container: r.Container, ID: root.String(), Remote: "far"}
	for _, purpose := range []snapshotUploadPurpose{depositForWarmCopy, depositForSnapshot} {
		_, err := s.Deposit(s.t.Context(), r.Node, DepositRequest{snap, purpose})
		must(s.t, err)
	}
	return r.Node, snap
}

func TestRequestsOnASmallAndALargeRemote(t *testing.T) {
	const page, morePages = 100, 5
	s, bucket := siteWithBucket(t)
	tasks := []struct {
		name     string
		listings int
		do       func()
	}{
		{"check", 1, func() { s.do(state.TaskCheck, "") }},
		{"prune", 2, func() { s.do(state.TaskPrune, "") }},
		{"streamed snapshot", 0, func() { s.stream(s.treeWithNewFile(t.TempDir())) }},
		{"backup", 0, func() { s.do(state.TaskBackup, "") }},
	}
	small := map[string]bill{}
	for _, task := range tasks {
		small[task.name] = billOf(bucket, page, task.do)
	}
	store := bucket.Open(t, remote.Options{})
	for i := range morePages * page {
		must(t, store.Put(t.Context(), fmt.Sprint("packs/ballast", i), []byte("x")))
	}
	for _, task := range tasks {
		small, large := small[task.name], billOf(bucket, page, task.do)
		t.Logf("%s: %v, then %v", task.name, small, large)
		if large[listings]-small[listings] != task.listings*morePages || task.listings == 0 && !maps.Equal(small, large) {
			t.Errorf("a %s should list the remote %d times", task.name, task.listings)
		}
	}
}

func TestLending(t *testing.T) {
	s, bucket := siteWithBucket(t)
	root := s.treeWithNewFile(t.TempDir())
	node, snap := s.stream(root)
	lend := func(node string) (found bool, _ error) {
		var frames strings.Builder
		if err := s.Lend(t.Context(), &frames, node, ObjectsRequest{"far", snap.CustodyKey(), []snapshotstore.ID{root}}); err != nil {
			return false, err
		}
		for f, err := range snapshotstore.ReadFrames(strings.NewReader(frames.String())) {
			must(t, err)
			found = f.Stored != nil
		}
		return found, nil
	}
	before := s.reads.Load()
	if found, err := lend(node); !found || s.reads.Load() != before {
		t.Errorf("found: %v, %v, after %d reads of the log", found, err, s.reads.Load()-before)
	}
	if _, err := lend("another"); api.CodeOf(err) != api.CodeDenied {
		t.Errorf("for a node without the key: %v", err)
	}
	bucket.Set(remotetest.WrongLogin())
	if _, err := lend(node); failureCauseOf(err) != state.CauseLogin {
		t.Errorf("in an outage: %v", err)
	}
	bucket.Set(remotetest.FlipBit())
	if found, err := lend(node); found || err != nil {
		t.Errorf("a damaged object: %v, %v", found, err)
	}
}

const walEvery = 2 * time.Minute

// backUpWAL lets the chain in a directory grow, and backs it up.
func (s *site) backUpWAL(chain, failure string) (snap state.Snapshot) {
	s.t.Helper()
	s.ahead.Add(int64(walEvery))
	root := s.treeWithNewFile(chain)
	s.change(func(c *modeltest.Cluster) {
		if last, _ := c.S.NewestSnapshot(c.Instance("a").CustodyKey(), nil); last.Archive.Chain == chain {
			c.S.Snapshots = c.S.Snapshots.Delete(last.Key())
		}
		snap = c.AddSnapshot("a", state.Snapshot{ID: root.String(), At: time.Now(), Archive: state.Archive{Chain: chain, Until: s.now(), Routine: true}})
	})
	s.do(state.TaskBackup, failure)
	return snap
}

// newestInBucket reads the newest backup as a drill does, with all its snapshots.
func (s *site) newestInBucket() (Backup, *state.State) {
	managers, _ := s.ManagersKeys(s.State().Cluster)
	r, err := Open(s.t.Context(), s.far().RemoteConfig, managers)
	must(s.t, err)
	defer r.Close()
	b, _, err := r.Newest(s.t.Context())
	must(s.t, err)
	then, err := r.State(s.t.Context(), b)
	must(s.t, err)
	store, err := snapshotstore.Open(s.t.TempDir(), snapshotstore.Options{})
	must(s.t, err)
	defer store.Close()
	for _, snap := range b.Snapshots {
		must(s.t, r.FetchSnapshot(s.t.Context(), store, snap, snapshotstore.FetchOptions{}))
	}
	return b, then
}

func TestBackupOfWALTakesFourRequests(t *testing.T) {
	s, bucket := siteWithBucket(t)
	chain := t.TempDir()
	var last state.Snapshot
	next := func() bill { return billOf(bucket, s3Page, func() { last = s.backUpWAL(chain, "") }) }
	next()
	for range 3 {
		if got := next(); !maps.Equal(got, bill{fences: 1, http.MethodPut: 3}) {
			t.Errorf("the requests are %v", got)
		}
	}
	if b, _ := s.newestInBucket(); b.Snapshots[0].ID != last.ID {
		t.Errorf("the backup has %+v", b.Snapshots)
	}
	for why, change := range map[string]func(*modeltest.Cluster){
		"an hour":   func(*modeltest.Cluster) { s.ahead.Add(int64(time.Hour)) },
		"a new key": func(c *modeltest.Cluster) { c.S.Keys = c.S.Keys.Set("default/c/process", state.StateKeys{}) },
	} {
		s.change(change)
		next()
		if _, then := s.newestInBucket(); !then.Snapshots.Has(last.Key()) {
			t.Errorf("after %s, the backup has an old State", why)
		}
	}
	s.do(state.TaskReadData, "")
}

func TestBackupOfWALIsFenced(t *testing.T) {
	t.Parallel()
	for failure, meanwhile := range map[string]func(*testing.T, remote.Store){
		"taken it over": func(t *testing.T, store remote.Store) {
			must(t, putWriterMarker(t.Context(), store, writerMarkerName("00000009-other.x", 1)))
		},
		"no longer contains any data": func(t *testing.T, store remote.Store) {
			all, err := store.List(t.Context(), "")
			must(t, err)
			for _, o := range all {
				must(t, store.Delete(t.Context(), o.Name))
			}
		},
	} {
		t.Run(failure, func(t *testing.T) {
			s, bucket := siteWithBucket(t)
			chain := t.TempDir()
			s.backUpWAL(chain, "")
			meanwhile(t, bucket.Open(t, remote.Options{}))
			if got := billOf(bucket, s3Page, func() { s.backUpWAL(chain, failure) }); got[http.MethodPut] > 0 {
				t.Errorf("it has written: %v", got)
			}
		})
	}
}

func TestPruneDeletesInBulkIfItCan(t *testing.T) {
	s, bucket := siteWithBucket(t)
	chain := t.TempDir()
	for _, refused := range []bool{false, true} {
		for range 4 {
			s.backUpWAL(chain, "")
		}
		before, _ := s.List(t.Context(), "far")
		if bucket.Set(remotetest.WrongLogin().On(http.MethodDelete, "")); refused {
			bucket.Set(remotetest.Refuse(http.StatusNotImplemented, "NotImplemented").On(http.MethodPost, "delete"))
		}
		s.do(state.TaskPrune, "")
		if after, _ := s.List(t.Context(), "far"); len(after) > len(before)-2 {
			t.Errorf("refused: %v; %d backups of %d stay", refused, len(after), len(before))
		}
	}
}

// Each day has a new chain, 720 backups, a prune, a check and the reads of a drill. From the fourth on, as much goes as comes.
//
//soak:store
func TestRequestsOfAMonthOfWAL(t *testing.T) {
	soak.Only(t)
	const month, mostForBackups, mostInAll = 30, 100_000, 220_000
	s, bucket := siteWithBucket(t)
	for day := range soak.Pick(0, 1, 4) {
		chain := t.TempDir()
		backups := billOf(bucket, s3Page, func() {
			for range 24 * time.Hour / walEvery {
				s.backUpWAL(chain, "")
			}
		})
		drill := billOf(bucket, s3Page, func() { s.newestInBucket() })
		prune := billOf(bucket, s3Page, func() { s.do(state.TaskPrune, "") })
		check := billOf(bucket, s3Page, func() { s.do(state.TaskCheck, "") })
		all := backups.total() + prune.total() + check.total()
		t.Logf("day %d: backups %v, prune %v, check %v: %d a month; a drill %v", day+1, backups, prune, check, month*all, drill)
		if month*backups.total() > mostForBackups || month*all > mostInAll {
			t.Error("that is too many")
		}
	}
}
