package health

import (
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestRecoveryKeyProblems(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		key    state.Recovery
		remote bool
		want   string
	}{
		"confirmed":   {state.Recovery{Recipient: "age1", Confirmed: modeltest.Epoch}, true, "^$"},
		"on the node": {state.Recovery{Recipient: "age1", Node: "id-n1"}, false, "^info recovery_key_unconfirmed .* of n1 "},
		"backups":     {state.Recovery{Recipient: "age1"}, true, "^warning recovery_key_unconfirmed "},
		"none":        {state.Recovery{}, false, "has no recovery key"},
		"replaced":    {state.Recovery{Recipient: "age2", Replaced: state.ReplacedRecovery{Recipient: "age1"}}, false, "^warning recovery_key_replaced "},
	} {
		s := newScene(t, modeltest.Service("web", "")).S
		if s.Cluster.Recovery = test.key; test.remote {
			s.Remotes = s.Remotes.Set("far", state.Remote{})
		}
		e, got := problemChecker{s: s}, ""
		e.checkRecoveryKey()
		for _, p := range e.problems {
			got += fmt.Sprintln(p.Severity, p.Code, p.Message)
		}
		if !regexp.MustCompile(test.want).MatchString(got) {
			t.Errorf("%s: %q, want %s", name, got, test.want)
		}
	}
}

func TestJoinTokensAreAnnounced(t *testing.T) {
	t.Parallel()
	e := &problemChecker{s: &state.State{}, seen: Observations{Now: modeltest.Epoch}}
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
