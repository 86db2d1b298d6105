package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestFileKeepsItsBytesAndTemplateDoesNot(t *testing.T) {
	const model = "service \"a\" {\n type = \"job\"\n run { command = [file (\"x\"), template (\"x\")] }\n}\n"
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

func TestSyntaxErrorsNameWhatIsInvisible(t *testing.T) {
	for _, c := range []struct{ file, text, hint string }{
		{"a.hcl", "locals {\r\n a = <<E \r\nE\r\n}\r\n", "spaces after <<E"},
		{"a.hcl", "locals {\n\u00a0a = 1\n}\n", "U+00A0"},
		{"a.hcl", "locals {}\n\ufefflocals {}\n", "byte order mark"},
		{"a.inventory.json", "[\n{},]\n", "must be JSON of the form"},
	} {
		_, diags := ParseKnown(state.Source{Files: map[string][]byte{"b.hcl": nil, c.file: []byte(c.text)}})
		if len(diags) != 1 || diags[0].Subject.Line != 2 || !strings.Contains(diags[0].Hint, c.hint) {
			t.Errorf("%q: %#v", c.text, diags)
		}
	}
}
