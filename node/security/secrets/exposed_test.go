package secrets

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestNothingIsSealedForARemovedManager(t *testing.T) {
	t.Parallel()
	id, err := mesh.LoadIdentity(t.TempDir())
	testkit.Check(t, err)
	for name, seal := range map[string]func(*Vault) error{
		"a secret": func(v *Vault) error {
			_, err := v.Set(t.Context(), api.SecretRequest{System: "shop", Name: "db", Value: []byte("canary")})
			return err
		},
		"a generated password":  func(v *Vault) error { _, err := v.Seals(v.cfg.Replica.State()); return err },
		"the signer of backups": func(v *Vault) error { _, err := v.NewRecovery(t.Context(), struct{}{}); return err },
		"adopted keys":          func(v *Vault) error { return v.AdoptKeys(t.Context(), "shop/db/process", [][32]byte{{1}}) },
	} {
		for _, exposed := range []state.Exposure{state.ExposedGossip, state.ExposedAuthority} {
			s := &state.State{Version: state.StateVersion, Cluster: state.Cluster{ID: "c", Exposed: exposed}}
			s.Nodes = s.Nodes.Set(id.ID, state.Node{ID: id.ID, Server: true, SealKey: id.SealPub})
			spec := state.InstanceSpec{Key: id.ID + "/a", System: "shop", Service: "cache", Node: id.ID, Spec: state.Spec{Secrets: map[string]uint64{"cache.password": 1}}}
			s.Instances, s.Specs = s.Instances.Set(spec.Key, state.Instance{InstanceSpec: spec}), s.Specs.Set(spec.Key, spec)
			state.Reindex(s)
			err := seal(New(Config{Identity: id, Replica: &replica{s}, Emit: func(api.Event) {},
				Recovery: func(state.Cluster) ([]byte, state.Recovery, error) { return nil, state.Recovery{}, nil },
				Keys:     func(state.Cluster) ([][]byte, error) { return [][]byte{make([]byte, 32)}, nil }}))
			if (err != nil) != (exposed == state.ExposedAuthority) {
				t.Errorf("%s while a removed node knows the %s key: %v", name, exposed, err)
			}
		}
	}
}
