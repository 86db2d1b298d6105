package secrets

import (
	"context"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestRemovalReplacesStateKeys(t *testing.T) {
	const component = "shop/db/sqlite-database"
	for name, test := range map[string]struct{ manager, reads, replaced bool }{
		"a worker without the key": {},
		"a worker with it":         {reads: true, replaced: true},
		"a manager":                {manager: true, replaced: true},
	} {
		t.Run(name, func(t *testing.T) {
			id, err := mesh.LoadIdentity(t.TempDir())
			testkit.Check(t, err)
			s := &state.State{Version: state.StateVersion, Cluster: state.Cluster{ID: "cluster"}}
			s.Nodes = s.Nodes.Set(id.ID, state.Node{ID: id.ID, Server: true, SealKey: id.SealPub}).Set("gone", state.Node{ID: "gone", Server: test.manager})
			r := &replica{s: s}
			var v *Vault
			v = New(Config{Identity: id, Replica: r, UseKeys: func(...[32]byte) error { return nil },
				Keys:   func(state.Cluster) ([][]byte, error) { return [][]byte{make([]byte, 32)}, nil },
				AskKey: func(ctx context.Context, component string) (uint64, error) { return v.Grant(ctx, id.ID, component) }})
			key := func() [32]byte {
				k, err := v.Key(t.Context(), component)
				testkit.Check(t, err)
				return *k
			}
			before := key()
			if test.reads {
				r.s.Keys.At(component).Keys[0].Readers["gone"] = []byte("sealed")
			}
			r.s, _ = state.Apply(r.s, r.s.Index+1, []state.Command{state.RemoveNode{ID: "gone"}})
			if _, err := v.Key(t.Context(), component); test.manager && err == nil {
				t.Error("a new key is encrypted with one that the removed manager knows")
			}
			r.s.Cluster.Exposed = ""
			after := key()
			if (after != before) != test.replaced || key() != after || v.All(component)[0] != before {
				t.Errorf("%d keys, replaced: %v", len(v.All(component)), after != before)
			}
		})
	}
}

// laggingReplica is that of a new leader, which has not applied the end of the log yet.
type laggingReplica struct {
	*replica
	known *state.State
}

func (r laggingReplica) State() *state.State { return r.known }

func TestNewLeaderGrantsTheKeyThatItsPredecessorMade(t *testing.T) {
	t.Parallel()
	const component = "shop/db"
	id, err := mesh.LoadIdentity(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	r, managers := &replica{&state.State{Version: state.StateVersion, Cluster: state.Cluster{ID: "c"}}}, [][]byte{make([]byte, 32)}
	r.s.Nodes = r.s.Nodes.Set(id.ID, state.Node{ID: id.ID, Name: "n1", SealKey: id.SealPub, Server: true})
	var v *Vault
	for _, leader := range []Replica{r, laggingReplica{r, r.s}} {
		v = New(Config{Identity: id, Replica: leader, Keys: func(state.Cluster) ([][]byte, error) { return managers, nil }})
		if _, err := v.Grant(t.Context(), id.ID, component); err != nil {
			t.Fatal(err)
		}
	}
	ofNode, err := v.openState(component, r.s.Keys.At(component).Keys[0])
	if ofManagers := SnapshotKeys(r.s, managers, component); err != nil || len(ofManagers) != 1 || ofManagers[0] != *ofNode {
		t.Errorf("the node has another key than the managers, who have %d: %v", len(ofManagers), err)
	}
}
