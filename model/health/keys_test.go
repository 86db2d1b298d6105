package health

import (
	"fmt"
	"regexp"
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
		e, got := checker{s: s}, ""
		e.checkRecoveryKey()
		for _, p := range e.problems {
			got += fmt.Sprintln(p.Severity, p.Code, p.Message)
		}
		if !regexp.MustCompile(test.want).MatchString(got) {
			t.Errorf("%s: %q, want %s", name, got, test.want)
		}
	}
}
