package secrets

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// replica is State with nobody else in the cluster.
type replica struct{ s *state.State }

func (r *replica) State() *state.State                                { return r.s }
func (r *replica) Wait(context.Context, uint64) (*state.State, error) { return r.s, nil }
func (r *replica) Propose(_ context.Context, cmds ...state.Command) ([]state.Result, error) {
	next, res := state.Apply(r.s, r.s.Index+1, cmds)
	r.s = next
	return res, nil
}

// Managers read every value, also after their key was changed, and a node what runs there; nobody else does.
func TestWhoReadsSecrets(t *testing.T) {
	t.Parallel()
	r := &replica{&state.State{Version: state.StateVersion, Cluster: state.Cluster{ID: "c"}}}
	keys := [][]byte{bytes.Repeat([]byte{1}, 32)}
	vaultOf := func(name string) *Vault {
		id, err := mesh.LoadIdentity(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		r.s.Nodes = r.s.Nodes.Set(id.ID, state.Node{ID: id.ID, Name: name, SealKey: id.SealPub})
		return New(Config{Identity: id, Replica: r, Keys: func(state.Cluster) ([][]byte, error) { return keys, nil }, Emit: func(api.Event) {}})
	}
	leader, user, other := vaultOf("leader"), vaultOf("user"), vaultOf("other")
	req := api.SecretRequest{System: "shop", Name: "db", Value: []byte("canary"), By: "ann"}
	if set, err := leader.Set(t.Context(), req); err != nil || set.Version != 1 || set.Unchanged {
		t.Fatalf("%+v, %v", set, err)
	}
	if set, err := leader.Set(t.Context(), req); err != nil || set.Version != 1 || !set.Unchanged {
		t.Errorf("the same again: %+v, %v", set, err)
	}
	spec := state.InstanceSpec{Key: user.cfg.Identity.ID + "/a", System: "shop", Service: "web", Node: user.cfg.Identity.ID, Spec: state.Spec{Secrets: map[string]uint64{"db": 1}}}
	r.s.Instances = r.s.Instances.Set(spec.Key, state.Instance{InstanceSpec: spec, Phase: state.Planned})
	r.s.Specs = r.s.Specs.Set(spec.Key, spec)
	state.Reindex(r.s)
	if _, err := user.Open(r.s, spec); err == nil || !strings.Contains(err.Error(), "secret db cannot be read on this node yet") {
		t.Errorf("before it was sealed: %v", err)
	}
	keys = [][]byte{bytes.Repeat([]byte{2}, 32), keys[0]} // a manager was removed
	seals, err := leader.Seals(r.s)
	if err != nil || len(seals) != 1 {
		t.Fatalf("%+v, %v", seals, err)
	}
	if _, err := r.Propose(t.Context(), seals...); err != nil {
		t.Fatal(err)
	}
	if got, err := user.Open(r.s, spec); err != nil || string(got["db"]) != "canary" {
		t.Errorf("%q, %v", got, err)
	}
	if got := user.Fill("shop", map[string]string{"p": "x" + state.SecretPlaceholder("db")}); got["p"] != "xcanary" {
		t.Errorf("filled: %q", got)
	}
	if got, err := other.Open(r.s, spec); err == nil {
		t.Errorf("another node reads %q", got)
	}
	if got, err := leader.Reveal(t.Context(), req); err != nil || string(got.Value) != "canary" {
		t.Errorf("%q, %v", got.Value, err)
	}
	req.Value = []byte("next")
	if set, err := leader.Set(t.Context(), req); err != nil || set.Version != 2 || len(set.Services) != 1 {
		t.Errorf("%+v, %v", set, err)
	}
	if missing := state.UnsealedSecrets(r.s); len(missing) > 0 || r.s.Secrets.At("shop/db").Newest().Readers[spec.Node] == nil {
		t.Errorf("the next value has to be sealed anew: %+v", missing)
	}
	keys = keys[:1]
	if _, err := leader.Reveal(t.Context(), api.SecretRequest{System: "shop", Name: "db", Version: 1}); err == nil || !strings.Contains(err.Error(), "set it again") {
		t.Errorf("without the former key: %v", err)
	}
}

// The leader makes the passwords that services need and were not given, once.
func TestPasswordsAreMade(t *testing.T) {
	t.Parallel()
	id, err := mesh.LoadIdentity(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	r := &replica{&state.State{Version: state.StateVersion, Cluster: state.Cluster{ID: "c"}}}
	r.s.Nodes = r.s.Nodes.Set(id.ID, state.Node{ID: id.ID, Name: "n1", SealKey: id.SealPub})
	v := New(Config{Identity: id, Replica: r, Keys: func(state.Cluster) ([][]byte, error) { return [][]byte{make([]byte, 32)}, nil }, Emit: func(api.Event) {}})
	var specs []state.InstanceSpec
	for _, service := range []string{"cache", "web"} {
		spec := state.InstanceSpec{Key: id.ID + "/" + service, System: "shop", Service: service, Node: id.ID, Spec: state.Spec{Secrets: map[string]uint64{"cache.password": 1}}}
		r.s.Instances = r.s.Instances.Set(spec.Key, state.Instance{InstanceSpec: spec, Phase: state.Planned})
		r.s.Specs = r.s.Specs.Set(spec.Key, spec)
		specs = append(specs, spec)
	}
	state.Reindex(r.s)
	for want := range 2 {
		cmds, err := v.Seals(r.s)
		if err != nil || len(cmds) != 1-want {
			t.Fatalf("%+v, %v", cmds, err)
		}
		if _, err := r.Propose(t.Context(), cmds...); err != nil {
			t.Fatal(err)
		}
	}
	cache, err := v.Open(r.s, specs[0])
	web, err2 := v.Open(r.s, specs[1])
	if err != nil || err2 != nil || len(cache["cache.password"]) < 20 || !bytes.Equal(cache["cache.password"], web["cache.password"]) {
		t.Errorf("%q, %v; %q, %v", cache, err, web, err2)
	}
}

// The key of a state is for managers and for who has to do with the state. Without managers that can read it there is another one, and old snapshots stay
// readable where they are.
func TestStateKeys(t *testing.T) {
	t.Parallel()
	r := &replica{&state.State{Version: state.StateVersion, Cluster: state.Cluster{ID: "c"}}}
	managers := [][]byte{bytes.Repeat([]byte{1}, 32)}
	var leader *Vault
	stores := map[string]int{}
	vaultOf := func(name string) *Vault {
		id, err := mesh.LoadIdentity(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		r.s.Nodes = r.s.Nodes.Set(id.ID, state.Node{ID: id.ID, Name: name, SealKey: id.SealPub, Draining: name != "has" && name != "copies"}) // which gets no copies
		return New(Config{Identity: id, Replica: r, Keys: func(state.Cluster) ([][]byte, error) { return managers, nil }, Emit: func(api.Event) {},
			AskKey: func(ctx context.Context, component string) (uint64, error) {
				return leader.Grant(ctx, id.ID, component)
			},
			UseKeys: func(keys ...[32]byte) error { stores[name] += len(keys); return nil }})
	}
	leader = vaultOf("leader")
	has, copies, other := vaultOf("has"), vaultOf("copies"), vaultOf("other")
	const component = "shop/db/sqlite-database"
	model := state.Source{Files: map[string][]byte{"services.hcl": []byte(`service "db" { type = "sqlite-database" }`)}} // which allows every worker
	r.s.Systems = r.s.Systems.Set("shop", state.System{Name: "shop", Intent: 1})
	r.s.Intents = r.s.Intents.Set(state.SystemKey("shop", 1), state.Intent{System: "shop", Source: model})
	r.s.Custody = r.s.Custody.Set(component, state.Custody{Node: has.cfg.Identity.ID})
	first, err := has.Key(t.Context(), component)
	if err != nil || first == nil {
		t.Fatal(err)
	}
	if again, err := has.Key(t.Context(), component); err != nil || *again != *first {
		t.Errorf("another one at the second time: %v", err)
	}
	snap := state.Snapshot{System: "shop", Service: "db", Container: "sqlite-database", Generation: 1, Holders: []string{has.cfg.Identity.ID, other.cfg.Identity.ID}} // as other says
	r.s.Snapshots = r.s.Snapshots.Set(snap.Key(), snap)
	r.s.Policies = r.s.Policies.Set("shop/db", state.StatePolicy{Managed: true, Copies: 2})
	if got, err := copies.Key(t.Context(), component); err != nil || *got != *first {
		t.Errorf("who is to hold a copy: %v", err)
	}
	if _, err := other.Key(t.Context(), component); err == nil || !strings.Contains(err.Error(), "not allowed to access the data") {
		t.Errorf("a node that has no business with it: %v", err)
	}
	managers = [][]byte{bytes.Repeat([]byte{2}, 32)} // all were lost, and the recovery key too
	r.s.Custody = r.s.Custody.Set(component, state.Custody{Node: other.cfg.Identity.ID})
	if got, err := other.Key(t.Context(), component); err != nil || *got == *first {
		t.Errorf("a key that managers can read: %v", err)
	}
	if got, err := has.Key(t.Context(), component); err != nil || *got == *first || stores["has"] != 2 {
		t.Errorf("who had the first has both: %d, %v", stores["has"], err)
	}
}
