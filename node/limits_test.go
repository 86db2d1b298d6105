package node

import (
	"crypto/rand"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// Requests that no command line has checked, to a node that does not lead.
func TestRequestsAtAndPastTheLimits(t *testing.T) {
	t.Parallel()
	n := startNode(t, "n2", startNode(t, "n1", nil))
	deploy := func(model, given, why string) error {
		req := api.PlanRequest{Kind: "deploy", Files: map[string][]byte{"a.hcl": []byte(model), config.GivenFile: []byte(given)}}
		p, err := n.Plan(t.Context(), req)
		if err == nil {
			_, err = n.Deploy(t.Context(), api.DeployRequest{PlanRequest: req, Proposal: rand.Text(), Base: p.Base, Digest: p.Digest, Why: why})
		}
		return err
	}
	const echo = `service "a" { type = "echo" }` + "\n"
	for _, x := range []struct{ model, given, why, code, says string }{
		{`variable "v" { type = list(any) }`, `{"environment": {"v": "` + strings.Repeat("[", 1<<20) + `"}}`, "", api.CodeInvalidModel, "40 levels"},
		{echo, "{}", strings.Repeat("x", codec.MaxEntryBytes), api.CodeFailed, "at most 1 MiB"},
		{echo, "{}", strings.Repeat("x", api.MaxRequest), api.CodeUsage, "8 MiB"},
	} {
		if err := deploy(x.model, x.given, x.why); err == nil || api.CodeOf(err) != x.code || !strings.Contains(err.Error(), x.says) {
			t.Errorf("got %s: %v, want %s: %s", api.CodeOf(err), err, x.code, x.says)
		}
	}
	if err := deploy(echo, "{}"+strings.Repeat(" ", config.MaxSourceBytes-len(echo+"{}")), ""); err != nil {
		t.Errorf("the largest source: %v", err)
	}
}

func TestConfigHasTheLimitsOfModels(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct{ text, says string }{
		"deep.hcl":   {"join = " + strings.Repeat("[", 500_000), "40 levels"},
		"deep.json":  {`{"join": ` + strings.Repeat("[", 500_000), "40 levels"},
		"number.hcl": {`name = "1e99999999" + 1`, "1000 digits"},
		"loops.hcl":  {"join = " + strings.Repeat("[for a in [1, 2, 3] : ", 30) + "1" + strings.Repeat("]", 30), "2000000 steps"},
	} {
		if _, err := LoadConfig(write(t, filepath.Join(t.TempDir(), name), x.text)); err == nil || !strings.Contains(err.Error(), x.says) {
			t.Errorf("%s: got %v, want %s", name, err, x.says)
		}
	}
}
