package change

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestRequestStatesItsLanguage(t *testing.T) {
	t.Parallel()
	files := map[string][]byte{api.ComposeModelFile: []byte("service \"web\" {}\n")}
	for name, k := range map[string]struct {
		req  api.PlanRequest
		want string // the language, or the code of the error
	}{
		"HCL in compose.hcl":           {api.PlanRequest{Files: files, Language: string(state.LanguageHCL)}, string(state.LanguageHCL)},
		"HCL without a language":       {api.PlanRequest{Files: map[string][]byte{"a.hcl": nil}}, string(state.LanguageHCL)},
		"a Compose project":            {api.PlanRequest{Files: files, Language: string(state.LanguageCompose)}, string(state.LanguageCompose)},
		"one from an older command":    {api.PlanRequest{Files: files}, api.CodeConflict},
		"one without its translation":  {api.PlanRequest{Language: string(state.LanguageCompose)}, api.CodeUsage},
		"a language that is not known": {api.PlanRequest{Files: files, Language: "nix"}, api.CodeUsage},
	} {
		format, err := formatOfRequest(k.req)
		if got := string(format.Language) + api.CodeOf(err); got != k.want {
			t.Errorf("%s: %q, want %q", name, got, k.want)
		}
	}
}
