package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestFileKeepsItsBytesAndTemplateDoesNot(t *testing.T) {
	const model = "service \"a\" {\n type = \"job\"\n run { command = [file(\"x\"), template(\"x\")] }\n}\n"
	for text, named := range map[string]string{"\ufeffa\r\n": "byte order mark", "a\r\n": "CRLF"} {
		m, diags := ParseKnown(state.Source{Files: map[string][]byte{"a.hcl": []byte(model), "x": []byte(text)}})
		if m == nil || len(diags) != 1 || !strings.Contains(diags[0].Summary, named) {
			t.Fatalf("%q: %v", text, diags)
		}
		if got, diags := EvalStrings(m.Services[0].Run.Command, Scope{}); !slices.Equal(got, []string{text, "a\n"}) {
			t.Errorf("%q: %q, %v", text, got, diags)
		}
	}
}
