package syntax

import (
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// Each of these makes the library skip a bracket, or search to the end of the text.
func TestParsersStopSoonAfterAnError(t *testing.T) {
	t.Parallel()
	for _, x := range []struct{ head, unit string }{
		{"a = [", "[-],"}, {"a = [", "[),"}, {"a = [", "[()],"}, {"a = [", "[a[]],"}, {"a = [", "a?,:"}, {"a = [", "[for a in],"},
		{"", "a {\nb = { c = }\n}\n"}, {"", "a {\nb = 1 }\n"}, {"", "a {\nb { c }\n}\n"}, {"", "/* "},
	} {
		f, diags, too := File([]byte(x.head+strings.Repeat(x.unit, 100_000)), "a.hcl")
		if too != nil || !diags.HasErrors() || len(f.Bytes) > 2*maxBytesParsedAfterError {
			t.Errorf("%q: limit %v, errors %v", x.unit, too, diags)
		}
	}
	for _, text := range []string{strings.Repeat("[},", 100_000), "[\"\u0600\",\"," + strings.Repeat("[", 100_000) + `"]`} {
		f, diags, too := JSON([]byte(text), "a.json")
		if too != nil || !diags.HasErrors() || len(f.Bytes) > 2*maxBytesParsedAfterError {
			t.Errorf("%.10q: limit %v, errors %v", text, too, diags)
		}
	}
}

// FuzzEntrances: what the library accepts is accepted, or exceeds a limit. What it refuses is refused.
func FuzzEntrances(f *testing.F) {
	for _, text := range []string{"a \"b\" in { # c\n d = [for in, if in f() : if[*].a.* if in] /* e */\n f { g = {} }\n}\n", "a = {\nfor k, v in b :\n k =>\n v...\n}\n",
		"a = <<E\n/* %{ if b ~}${c[for]}%{ else }%{ for a in [] }%{ endfor }%{ endif }\nE\n", "[a::b(c...), {d: 1,\n e = -1,},]", "1 +\n2", "a = [-]", `{"a": ["é", 1e3]}`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, head string) {
		text := []byte(head + "\n" + strings.Repeat(" ", 2*maxBytesParsedAfterError))
		if _, got, too := File(text, "a"); too == nil {
			if _, want := hclsyntax.ParseConfig(text, "a", hcl.InitialPos); got.HasErrors() != want.HasErrors() {
				t.Errorf("as a file: %v, want %v", got, want)
			}
		}
		if _, got, too := Expression(text, "a", hcl.InitialPos); too == nil {
			if _, want := hclsyntax.ParseExpression(text, "a", hcl.InitialPos); got.HasErrors() != want.HasErrors() {
				t.Errorf("as an expression: %v, want %v", got, want)
			}
		}
		if _, got, too := Template(text, "a", hcl.InitialPos); too == nil {
			if _, want := hclsyntax.ParseTemplate(text, "a", hcl.InitialPos); got.HasErrors() != want.HasErrors() {
				t.Errorf("as a template: %v, want %v", got, want)
			}
		}
	})
}

// FuzzLiteral: an expression that IsLiteral has no references, calls or loops, by the library's own walk.
func FuzzLiteral(f *testing.F) {
	for _, text := range []string{`["a", 1, { b = "c" }]`, `"a${b}"`, `[a]`, `{ a = b }`, `{ (a) = 1 }`, `{ a.b = 1 }`, `{ "${a}b" = 1 }`, `[f()]`, `[for a in [1] : 1]`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		e, diags, too := Expression([]byte(text), "a.hcl", hcl.InitialPos)
		if too != nil || diags.HasErrors() || !IsLiteral(e) {
			return
		}
		if found := e.Variables(); len(found) > 0 {
			t.Errorf("it refers to %v", found)
		}
		_ = hclsyntax.VisitAll(e, func(n hclsyntax.Node) hcl.Diagnostics {
			switch n.(type) {
			case *hclsyntax.FunctionCallExpr, *hclsyntax.ForExpr:
				t.Errorf("it contains %T", n)
			}
			return nil
		})
	})
}
