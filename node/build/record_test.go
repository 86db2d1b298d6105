package build

import (
	"crypto/ed25519"
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestWhichRecordsCount(t *testing.T) {
	t.Parallel()
	public, key, _ := ed25519.GenerateKey(nil)
	_, other, _ := ed25519.GenerateKey(nil)
	builder := func(s *state.State, manager, removed bool) {
		s.Nodes = s.Nodes.Set("id", state.Node{ID: "id", Name: "n1", Key: public, Server: manager, Removed: removed})
	}
	type record = state.BuildRecord
	for name, c := range map[string]struct {
		change func(*state.State, *record)
		want   string
	}{
		"as signed":       {func(*state.State, *record) {}, "<nil>"},
		"another output":  {func(_ *state.State, r *record) { r.Output = "evil" }, "not signed by n1"},
		"another input":   {func(_ *state.State, r *record) { r.Input = "other" }, "not signed by n1"},
		"another cluster": {func(s *state.State, _ *record) { s.Cluster.ID = "other" }, "not signed by n1"},
		"another key":     {func(s *state.State, r *record) { *r = sign(s, other, *r) }, "not signed by n1"},
		"removed":         {func(s *state.State, _ *record) { builder(s, true, true) }, "removed"},
		"a worker":        {func(s *state.State, _ *record) { builder(s, false, false) }, "worker"},
		"not signed":      {func(_ *state.State, r *record) { r.Signature = nil }, "not signed by n1"},
		"deployed before the upgrade": {func(s *state.State, r *record) {
			r.Signature = nil
			s.Systems = s.Systems.Set("shop", state.System{Intent: 1})
			s.Intents = s.Intents.Set(state.SystemKey("shop", 1), state.Intent{Packages: map[string]string{"web": r.Output}})
		}, "<nil>"},
	} {
		s := &state.State{Version: state.StateVersion}
		builder(s, true, false)
		r := sign(s, key, record{Input: "in", Output: "out", Origin: "id"})
		c.change(s, &r)
		if got := fmt.Sprint(checkRecord(s, "shop", r)); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
