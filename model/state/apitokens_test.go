package state_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestAPITokens(t *testing.T) {
	t.Parallel()
	create := func(name, maker, role string, systems ...string) state.CreateAPIToken {
		return state.CreateAPIToken{Token: state.APIToken{ID: name, Name: name, Maker: maker, Role: role, Systems: systems, Created: applyTime, Expires: applyTime.Add(time.Hour)}}
	}
	s := removable(t)
	s.Version = 5
	if _, res := state.Apply(s, 30, []state.Command{create("x", "", state.RoleReader)}); res[0].Code != state.ErrInvalid {
		t.Errorf("before the upgrade: %+v", res[0])
	}
	s.Version = state.StateVersion
	s.People = s.People.Set("laptop", state.Person{Name: "ann", Role: state.RoleDeployer, Systems: []string{"shop"}})
	s = applyAll(t, s, 30, create("ci", "laptop", state.RoleDeployer, "shop"), create("job", "ci", state.RoleReader, "shop"),
		create("scraper", "job", state.RoleMetrics, "shop"), create("root", "", state.RoleAdmin))
	longer, namesake := create("x", "root", state.RoleReader), create("x", "", state.RoleReader)
	longer.Token.Expires, namesake.Token.Name = applyTime.Add(2*time.Hour), "ci"
	later := namesake
	later.Token.Created = applyTime.Add(time.Hour)
	const all = "ci job root scraper"
	for name, tc := range map[string]struct {
		command state.Command
		code    state.Code
		left    string
	}{
		"a higher role":         {create("x", "job", state.RoleDeployer, "shop"), state.ErrDenied, all},
		"all systems":           {create("x", "laptop", state.RoleReader), state.ErrDenied, all},
		"another system":        {create("x", "ci", state.RoleReader, "shop", "bank"), state.ErrDenied, all},
		"a longer life":         {longer, state.ErrDenied, all},
		"a revoked maker":       {create("x", "gone", state.RoleMetrics), state.ErrDenied, all},
		"a node's role":         {create("x", "", state.RoleManager), state.ErrInvalid, all},
		"a name in use":         {namesake, state.ErrConflict, all},
		"an expired one's name": {later, state.OK, "job root scraper x"},
		"a retry":               {create("root", "", state.RoleAdmin), state.OK, all},
		"a revoked token":       {state.RevokeAPIToken{ID: "job"}, state.OK, "ci root"},
		"no id":                 {state.RevokeAPIToken{}, state.OK, all},
		"a revoked person":      {state.RevokePerson{Name: "ann"}, state.OK, "root"},
		"a removed manager":     {state.RemoveNode{ID: "id-n1"}, state.OK, "scraper"},
		"a removed worker":      {state.RemoveNode{ID: "id-n2"}, state.OK, all},
	} {
		next, res := state.Apply(s, 31, []state.Command{tc.command})
		var left []string
		for id := range next.APITokens.All() {
			left = append(left, id)
		}
		if res[0].Code != tc.code || strings.Join(left, " ") != tc.left {
			t.Errorf("%s: %+v leaves %v", name, res[0], left)
		}
	}
	for i := range state.MaxOwnAPITokens {
		s, _ = state.Apply(s, s.Index+1, []state.Command{create(strconv.Itoa(i), "job", state.RoleReader, "shop")})
	}
	if owned := s.APITokens.Len() - 1; owned != state.MaxOwnAPITokens {
		t.Errorf("a person has %d tokens", owned)
	}
	later.Token.Name, later.Token.Maker, later.Token.Systems = "x", "laptop", []string{"shop"}
	if s = applyAll(t, s, s.Index+1, later); s.APITokens.Len() != 1 {
		t.Errorf("at the limit, %d expired tokens stay", s.APITokens.Len()-1)
	}
}
