package server

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

func TestWhoMayJoinANetwork(t *testing.T) {
	t.Parallel()
	container := func(system string, networks ...string) state.InstanceSpec {
		return state.InstanceSpec{System: system, Network: &state.Network{Shared: networks}, Spec: state.Spec{Launch: state.Launch{Container: state.Container{Enabled: true}}}}
	}
	s := &state.State{}
	s.APITokens = s.APITokens.Set("id", state.APIToken{Name: "ci", Role: state.RoleDeployer, Systems: []string{"shop", "blog"}})
	for _, r := range []state.InstanceSpec{container("bank", "vault", "joined"), container("blog", "proxy"), container("shop", "joined")} {
		s.Instances = s.Instances.Set(r.System, state.Instance{InstanceSpec: r})
	}
	for network, may := range map[string]bool{"new": true, "proxy": true, "joined": true, "blog_default": true, "vault": false, "bank_default": false, "later_default": false} {
		p := diff.Plan{System: "shop", Added: []state.InstanceSpec{container("shop", network)}}
		if err := checkAccessToOtherSystems(access.WithToken(t.Context(), s, "id", ""), s, plan.NewUses(&p, s, &config.Model{}, nil)); may != (err == nil) {
			t.Errorf("%s: %v", network, err)
		}
	}
}
