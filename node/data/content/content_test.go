package content

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/raftfsm"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/treetest"
)

var errNoQuorum = errors.New("no quorum")

// replica is a node's copy of a State that does not change by itself.
type replica struct {
	s      *state.State
	later  atomic.Pointer[state.State] // instead, once there is one
	leader string                      // the only voter
	cutOff bool
}

func (r *replica) State() *state.State { return cmp.Or(r.later.Load(), r.s) }
func (r *replica) now(s *state.State)  { r.later.Store(s) }
func (r *replica) Leader() string      { return r.leader }

func (r *replica) Read(context.Context) (*state.State, error) {
	if r.cutOff {
		return nil, errNoQuorum
	}
	return r.s, nil
}

func (r *replica) Servers() []raftfsm.Server {
	return []raftfsm.Server{{ID: r.leader, Voter: true}}
}

// stateOf is a State with nodes that are up.
func stateOf(nodes ...string) *state.State {
	s := &state.State{}
	for _, id := range nodes {
		s.Nodes = s.Nodes.Set(id, state.Node{ID: id, Name: id})
	}
	return s
}

// testStores are the Stores of nodes that reach each other on a loopback interface.
type testStores map[string]*Store

// newStores makes one for each node of a State. The first node by id leads. No agent uses the packages.
func newStores(t *testing.T, s *state.State) testStores {
	t.Helper()
	stores, addrs := testStores{}, map[string]string{}
	dial := func(ctx context.Context, node string, _ mesh.Proto) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addrs[node])
	}
	first := ""
	for id := range s.Nodes.All() {
		first = cmp.Or(first, id)
		peers := rpc.NewClient(dial)
		c, err := Open(Config{Node: id, Dir: packagesDir(t), Objects: objects(t, snapshotstore.Options{}), Replica: &replica{s: s, leader: first}, Peers: peers,
			Probe: func(ctx context.Context, node string) error {
				conn, err := dial(ctx, node, mesh.ProtoRPC)
				if err == nil {
					err = conn.Close()
				}
				return err
			},
			Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		c.cfg.Move = func(pkg, to string, needed func() bool) (bool, error) {
			if needed() {
				return false, nil
			}
			return true, os.Rename(c.path(pkg), to)
		}
		stores[id] = c
		srv := httptest.NewServer(c.routes())
		addrs[id] = srv.Listener.Addr().String()
		t.Cleanup(func() { peers.Close(); srv.Close() })
	}
	return stores
}

// routes answers what other nodes ask of this one.
func (c *Store) routes() http.Handler {
	mux := http.NewServeMux()
	c.HandleBlobs(mux)
	mux.HandleFunc("POST /hold", func(w http.ResponseWriter, r *http.Request) {
		ids, err := io.ReadAll(r.Body)
		if err == nil {
			_, err = c.Hold(r.Context(), ids)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	return mux
}

func objects(t *testing.T, o snapshotstore.Options) *snapshotstore.Store {
	t.Helper()
	s, err := snapshotstore.Open(t.TempDir(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// packagesDir is a directory for packages, which are read-only.
func packagesDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	t.Cleanup(func() { _ = durable.RemoveAll(dir) })
	return dir
}

func (c *Store) has(t *testing.T, tree string) bool {
	t.Helper()
	id, err := snapshotstore.ParseID(tree)
	if err != nil {
		t.Fatal(err)
	}
	whole, err := c.cfg.Objects.HasTree(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return whole
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// A package comes from whichever node has it, and is laid out as it was.
func TestUnpack(t *testing.T) {
	t.Parallel()
	stores := newStores(t, stateOf("a", "b", "c"))
	pkg := treetest.Put(t, stores["c"].cfg.Objects, map[string]string{"bin/run": "#!/bin/sh\n", "data": "x"})
	if err := stores["a"].Unpack(t.Context(), pkg); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(stores["a"].path(pkg), "data"))
	if err != nil || string(b) != "x" {
		t.Errorf("%q, %v", b, err)
	}
	if err := stores["b"].Unpack(t.Context(), strings.Repeat("ab", 32)); err == nil {
		t.Error("a package that no node has is here")
	}
}

// Before a generation is made, one more manager has its packages: the leader if it answers.
func TestReplicate(t *testing.T) {
	t.Parallel()
	s := stateOf("a", "a-worker", "b", "c", "d")
	for _, id := range []string{"a", "c", "d"} {
		s.Nodes = s.Nodes.Set(id, state.Node{ID: id, Name: id, Server: true})
	}
	s.Nodes = s.Nodes.Set("b", state.Node{ID: "b", Name: "b", Server: true, Sick: "its disk is full"})
	stores := newStores(t, s)
	from := stores["d"]
	where := func(pkg string) string {
		var have []string
		for id, c := range stores {
			if c.has(t, pkg) {
				have = append(have, id)
			}
		}
		slices.Sort(have)
		return strings.Join(have, " ")
	}
	first := treetest.Put(t, from.cfg.Objects, map[string]string{"f": "1"})
	if err := from.ReplicateFor(t.Context(), "", []string{first, first}); err != nil || where(first) != "a d" {
		t.Errorf("with a leader: on %s, %v", where(first), err)
	}
	second := treetest.Put(t, from.cfg.Objects, map[string]string{"f": "2"})
	probe := from.cfg.Probe
	from.cfg.Probe = func(ctx context.Context, node string) error {
		if node == "a" {
			return errors.New("silence")
		}
		return probe(ctx, node)
	}
	if err := from.ReplicateFor(t.Context(), "", []string{second}); err != nil || where(second) != "c d" {
		t.Errorf("with a leader that does not answer: on %s, %v", where(second), err)
	}
	err := from.ReplicateFor(t.Context(), "", []string{strings.Repeat("ab", 32)})
	if api.CodeOf(err) != api.CodeNotFound {
		t.Errorf("a package that no node has: %v", err)
	}
}

func TestFullDiskNeedsOnlyNewPackages(t *testing.T) {
	t.Parallel()
	s := stateOf("a", "b")
	s.Nodes = s.Nodes.Set("a", state.Node{ID: "a", Name: "a", Server: true}).Set("b", state.Node{ID: "b", Name: "b", Server: true})
	stores, dir := newStores(t, s), testkit.MountTmpfs(t, t.TempDir(), "size=256k")
	small, err := snapshotstore.Open(dir, snapshotstore.Options{})
	testkit.Check(t, err)
	defer small.Close()
	full := stores["b"]
	full.cfg.Objects = small
	_ = os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 1<<20), 0o600) // it takes what there is
	deployed, added := treetest.Put(t, stores["a"].cfg.Objects, map[string]string{"f": "1"}), treetest.Put(t, stores["a"].cfg.Objects, map[string]string{"f": "2"})
	then := *s
	then.Systems = s.Systems.Set("shop", state.System{Name: "shop", Intent: 1})
	then.Intents = s.Intents.Set(state.SystemKey("shop", 1), state.Intent{System: "shop", Number: 1, Packages: map[string]string{"web": deployed}})
	full.cfg.Replica.(*replica).now(&then)
	if err := full.ReplicateFor(t.Context(), "shop", []string{deployed}); err != nil {
		t.Errorf("a deployed package: %v", err)
	}
	if err := full.ReplicateFor(t.Context(), "shop", []string{deployed, added}); err == nil {
		t.Error("a new package is not missed")
	}
}

// Of several nodes that could do something, one that died a moment ago, which State does not know yet, is asked last.
func TestSilentNodesComeLast(t *testing.T) {
	t.Parallel()
	var probed []string
	probe := func(_ context.Context, node string) error {
		probed = append(probed, node)
		if node == "dead" {
			return errors.New("silence")
		}
		return nil
	}
	if got := slices.Collect(answering(t.Context(), []string{"dead", "x", "y"}, probe)); !slices.Equal(got, []string{"x", "y", "dead"}) {
		t.Errorf("got %q", got)
	}
	probed = nil
	for range answering(t.Context(), []string{"x", "y"}, probe) {
		break
	}
	if len(probed) != 1 {
		t.Errorf("%q were probed for one that answers", probed)
	}
}

// A voter holds the packages of everything that is to run anywhere, and tries again later what it could not fetch.
func TestVoterHoldsWhatIsDeployed(t *testing.T) {
	t.Parallel()
	s := stateOf("a", "b")
	stores := newStores(t, s)
	pkg := treetest.Put(t, stores["b"].cfg.Objects, map[string]string{"f": "1"})
	old := treetest.Put(t, stores["b"].cfg.Objects, map[string]string{"f": "0"})
	lost := strings.Repeat("ab", 32)
	for name, inst := range map[string]state.Instance{"1": {InstanceSpec: specOf("b", pkg)}, "0": {InstanceSpec: specOf("b", old), Obsolete: true}, "2": {InstanceSpec: specOf("b", lost)}} {
		s.Instances = s.Instances.Set("b/"+name, inst)
	}
	voter, now := stores["a"], time.Now()
	if !voter.votes() || stores["b"].votes() {
		t.Error("a votes and b does not")
	}
	held := voter.holdPackages(t.Context(), s, nil, now)
	if !voter.has(t, pkg) || voter.has(t, old) || held.complete() || !held[pkg].held {
		t.Errorf("deployed: %v, obsolete: %v, %+v", voter.has(t, pkg), voter.has(t, old), held)
	}
	if next := held[lost].next; next != now.Add(holdEvery) {
		t.Errorf("tried again after %v", next.Sub(now))
	}
	held = voter.holdPackages(t.Context(), s, held, now.Add(holdEvery))
	if next := held[lost].next; next != now.Add(3*holdEvery) {
		t.Errorf("tried again after %v", next.Sub(now))
	}
}

// specOf is an instance of a package on a node.
func specOf(node, pkg string) state.InstanceSpec {
	return state.InstanceSpec{Key: node + "/" + pkg, Node: node, Spec: state.Spec{Package: pkg}}
}
