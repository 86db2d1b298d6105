package node

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
)

// ghost speaks to a node with what a copy of a data directory holds.
type ghost struct {
	id    *mesh.Identity
	chain [][]byte
	key   []byte // of gossip
}

// forge makes a ghost of its own key, for which it signs a certificate with the CA's key in a copy.
func forge(t *testing.T, of *mesh.Identity, s *state.State, key []byte) ghost {
	t.Helper()
	id, err := mesh.LoadIdentity(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	lie := *s
	lie.Nodes = lie.Nodes.Set(id.ID, state.Node{ID: id.ID})
	leaf, err := trust.New(trust.Config{Identity: of, Replica: frozen{&lie}}).SignHere(id.Public())
	if err != nil {
		t.Fatal(err)
	}
	return ghost{id, [][]byte{leaf, s.Cluster.CA}, key}
}

// frozen is a State that does not change.
type frozen struct{ s *state.State }

func (f frozen) State() *state.State            { return f.s }
func (frozen) Watch() (<-chan struct{}, func()) { return nil, func() {} }
func (frozen) IsLeader() bool                   { return true }
func (frozen) Leader() string                   { return "" }

// gets returns what a node gives to the ghost: "State", "a snapshot" of notes, "a token".
func (g ghost) gets(t *testing.T, from *testNode) (got []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "peers"), fmt.Appendf(nil, "isonomia peers 1\nnode %s %s\nend 1\n", from.id.ID, from.mesh.Addr()), 0o600); err != nil {
		t.Fatal(err)
	}
	m, err := mesh.Open(ctx, mesh.Config{Identity: g.id, Bind: ownAddress() + ":0", Dir: dir, GossipKey: g.key,
		Cert: func() ([][]byte, error) { return g.chain, nil }, Trust: func(ed25519.PublicKey, []*x509.Certificate) error { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	c := rpc.NewClient(m.Dial)
	defer c.Close()
	return given(ctx, c, from)
}

// given returns what a node gives to a client of the mesh.
func given(ctx context.Context, c *rpc.Client, from *testNode) (got []string) {
	if resp, err := rpc.Open(ctx, rpc.Call[[]byte, rpc.Stream]{Pattern: "GET /journal", Bulk: true}, c, from.id.ID, nil); err == nil {
		if b, _ := io.ReadAll(resp.Body); len(b) > 0 {
			got = append(got, "State")
		}
		resp.Body.Close()
	}
	if b, err := rpc.Ask(ctx, rawCall(http.MethodGet, "/v1/snapshots/archive?service=notes"), c, from.id.ID, nil); err == nil && strings.Contains(string(b), "database.sqlite") {
		got = append(got, "a snapshot")
	}
	if b, err := rpc.Ask(ctx, rawCall(http.MethodPost, "/v1/tokens"), c, from.id.ID, []byte(`{}`)); err == nil && strings.Contains(string(b), "iso2") {
		got = append(got, "a token")
	}
	return got
}

// TestRemovedNode: a manager is removed while it is up. With a copy of its disk nobody gets anything: neither with its key, nor
// with another one that the CA's key in the copy vouches for.
func TestRemovedNode(t *testing.T) {
	t.Parallel()
	n1 := startNode(t, "n1", nil)
	n1.deploy(`service "notes" { type = "sqlite-database" }`, nil)
	if _, err := n1.TakeSnapshot(t.Context(), api.SnapshotRequest{Service: "notes"}); err != nil {
		t.Fatal(err)
	}
	n2, n3 := startNode(t, "n2", n1), startNode(t, "n3", n1)
	await(t, 60*time.Second, func() string {
		if s := n3.fsm.State(); s.Cluster.Sealed[n3.id.ID] == nil || s.Version < 3 || len(n1.cluster.Voters()) != 3 {
			return fmt.Sprintf("n3 has no key of the CA: version %d, voters %v", s.Version, n1.cluster.Voters())
		}
		return ""
	})
	copied, chain, oldKey := n3.fsm.State(), n3.trust.Get(), n3.mesh.GossipKeys()[0]
	itself, forged := ghost{n3.id, [][]byte{chain.Leaf, chain.CA}, oldKey}, forge(t, n3.id, copied, oldKey)
	if got := forged.gets(t, n1); !slices.Contains(got, "State") {
		t.Fatalf("a member of the CA gets %v: what follows proves nothing", got)
	}
	if got := given(t.Context(), n3.peers, n1); len(got) != 3 {
		t.Fatalf("a manager gets only %v: what follows proves nothing", got)
	}
	unused, err := n1.CreateToken(t.Context(), api.TokenRequest{})
	if err != nil {
		t.Fatal(err)
	}

	removal, err := n2.Remove(t.Context(), api.RemoveRequest{Node: "n3"})
	if err != nil || !removal.Up {
		t.Fatalf("%+v, %v", removal, err)
	}
	if got := itself.gets(t, n1); len(got) > 0 {
		t.Errorf("with its key it gets %v", got)
	}
	for _, n := range []*testNode{n1, n2} {
		await(t, 60*time.Second, func() string {
			switch s := n.fsm.State(); {
			case s.Cluster.Exposed != "":
				return "its keys were not replaced"
			case s.Nodes.Has(n3.id.ID):
				return "it is not fenced"
			case slices.Equal(n.mesh.GossipKeys()[0], oldKey):
				return "the gossip key is the old one"
			case n.trust.Fingerprint() == (&mesh.CA{Cert: certificate(t, copied.Cluster.CA)}).Fingerprint():
				return "the certificate is of the old CA"
			}
			return ""
		})
		if got := append(itself.gets(t, n), forged.gets(t, n)...); len(got) > 0 {
			t.Errorf("%s gives %v", n.cfg.Name, got)
		}
	}
	if _, err := n1.fsm.State().Tokens.Get(unused.ID); err {
		t.Error("a token that it may have known is still good")
	}
	await(t, 60*time.Second, func() string {
		if err := n3.mayStart(); api.CodeOf(err) != api.CodeConflict {
			return fmt.Sprintf("it would start again: %v", err)
		}
		return ""
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	if _, err := n3.CreateToken(ctx, api.TokenRequest{}); err == nil {
		t.Error("its own console still creates tokens")
	}
	startNode(t, "n4", n2)
}

func certificate(t *testing.T, der []byte) *x509.Certificate {
	t.Helper()
	c, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// TestDeposedLeader: a leader that is to be removed and does not hand over is left by the voters, who elect another one.
func TestDeposedLeader(t *testing.T) {
	t.Parallel()
	n1 := startNode(t, "n1", nil)
	n2, n3 := startNode(t, "n2", n1), startNode(t, "n3", n1)
	nodes := []*testNode{n1, n2, n3}
	await(t, 60*time.Second, func() string {
		for _, n := range nodes {
			if len(n.cluster.Voters()) != 3 || n.fsm.Leader() == "" || n.fsm.State().Version < 3 {
				return n.cfg.Name + " does not know three voters with a leader"
			}
		}
		return ""
	})
	at := slices.IndexFunc(nodes, func(n *testNode) bool { return n.id.ID == n2.fsm.Leader() })
	leader, others := nodes[at], slices.Delete(slices.Clone(nodes), at, at+1)
	for _, n := range others {
		n.upkeep.Shun(leader.id.ID, 20*time.Second)
	}
	await(t, 20*time.Second, func() string {
		if l := others[0].fsm.Leader(); l == "" || l == leader.id.ID {
			return "nobody else leads"
		}
		return ""
	})
	if _, err := others[0].Remove(t.Context(), api.RemoveRequest{Node: leader.cfg.Name}); err != nil {
		t.Error(err)
	}
}
