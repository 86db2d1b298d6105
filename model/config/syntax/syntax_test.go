package syntax

import (
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/config/limits"
)

const block = "service \"wéb\" {\n  mode = 0640 # a comment\n  env = { A = \"${self.name}\" }\n}\n"

func TestBlocksAreParsedInPieces(t *testing.T) {
	t.Parallel()
	if body := inPieces([]byte(strings.Repeat(block, 100)), "a.hcl", nil); body == nil || len(body.Blocks) != 100 {
		t.Fatalf("got %v, want 100 blocks", body)
	}
}

// FuzzPieces: pieces give the same tree as the whole text, with the same places, or none. A text that is not scanned is within the limits.
func FuzzPieces(f *testing.F) {
	for _, between := range []string{"", "a = 1\n", "a = 1\n" + block + "a = 2\n", "a = <<E\n}\nb {\n}\nE\n", "/*\n}\nb {\n}\n# */\n", "a {\nb {\n}\n}\n", "\ufeff", "a = {\n}\n[0]\n"} {
		f.Add(block + between + block)
	}
	for _, value := range []string{"1.e999", strings.Repeat("(", 40), strings.Repeat("1", 41), strings.Repeat("!", 500)} {
		f.Add("a = " + value)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got := inPieces([]byte(text), "a.hcl", wait.Each)
		tokens, _ := hclsyntax.LexConfig([]byte(text), "a.hcl", hcl.InitialPos)
		if got, want := limits.Text([]byte(text), "a.hcl", hcl.InitialPos), limits.Tokens(tokens); !reflect.DeepEqual(got, want) {
			t.Fatalf("the text exceeds %v, its tokens %v", got, want)
		}
		if got == nil {
			return
		}
		want, diags, too := parse([]byte(text), "a.hcl", piece{hcl.InitialPos, len(text)})
		if too != nil || len(diags) > 0 || !reflect.DeepEqual(got, want.Body) {
			t.Fatalf("the whole text gives another result: %v, %v", too, diags)
		}
	})
}

// FuzzLiteral: an expression that IsLiteral has no references, calls or loops, by the library's own walk.
func FuzzLiteral(f *testing.F) {
	for _, text := range []string{`["a", 1, { b = "c" }]`, `"a${b}"`, `[a]`, `{ a = b }`, `{ (a) = 1 }`, `{ a.b = 1 }`, `{ "${a}b" = 1 }`, `[f()]`, `[for a in [1] : 1]`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if limits.Text([]byte(text), "a.hcl", hcl.InitialPos) != nil {
			return
		}
		e, diags := hclsyntax.ParseExpression([]byte(text), "a.hcl", hcl.InitialPos)
		if diags.HasErrors() || !IsLiteral(e) {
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
