package health

import (
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestJoinTokensAreAnnounced(t *testing.T) {
	t.Parallel()
	e := &checker{s: &state.State{}, seen: Observations{Now: modeltest.Epoch}}
	for id, tc := range map[string]struct {
		role                    string
		uses, daysOld, daysLeft int
	}{
		"ending":     {state.RoleWorker, 1, 27, 3},
		"lasting":    {state.RoleWorker, 1, 10, 20},
		"used up":    {state.RoleWorker, 0, 27, 3},
		"invitation": {state.RoleAdmin, 1, 27, 3},
	} {
		e.s.Tokens = e.s.Tokens.Set(id, state.Token{ID: id, Role: tc.role, UsesLeft: tc.uses,
			Created: e.seen.Now.AddDate(0, 0, -tc.daysOld), Expires: e.seen.Now.AddDate(0, 0, tc.daysLeft)})
	}
	e.checkTokens()
	if !slices.EqualFunc(e.problems, []string{"ending"}, func(p Problem, id string) bool { return p.Subject == id }) {
		t.Errorf("announced: %+v", e.problems)
	}
}
