package cli

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message"
	"github.com/isonomia-mesh/isonomia/node/api/message/hint"
)

func commandTree() *cobra.Command {
	return newRootCommand(newConsole(strings.NewReader(""), io.Discard, io.Discard, func(string) string { return "" }))
}

func TestHintsKnowEveryCommand(t *testing.T) {
	t.Parallel()
	for todo := commandTree().Commands(); len(todo) > 0; todo = slices.Concat(todo[1:], todo[0].Commands()) {
		want := todo[0].CommandPath()
		filters := want == "isonomia events" || want == "isonomia audit" // their flag would hide what concerns the nodes
		if flag := todo[0].Flag("system"); flag != nil && !filters && flag.Value.Type() == "string" {
			want += " --system shop"
		}
		if got := hint.ForSystem("shop", todo[0].CommandPath()); got != want {
			t.Errorf("package hint gives %q, want %q", got, want)
		}
	}
}

func TestErrorsNameTheirSystem(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	n.refuse("/", api.Error{Code: api.CodeFailed, Message: "gone; isonomia restore db helps", Hint: "See isonomia status."})
	for _, line := range []string{"status", "history --json", "logs web", "secret list", "snapshots", "rollback --yes", "gc --yes"} {
		got := invoke(t, n, strings.Fields(line+" --system shop"))
		wantContains(t, got.out+got.err, "isonomia restore --system shop db helps", "See isonomia status --system shop.")
	}
	wantContains(t, invoke(t, n, []string{"status"}).err, "See isonomia status.")
}

func TestErrorsReadTheSameInJSON(t *testing.T) {
	t.Parallel()
	source := state.Source{Files: map[string][]byte{"a.hcl": []byte("# isonomia deploy")}}
	problem := config.Diagnostic{Severity: config.SeverityError, Summary: "no secret", Hint: "Set it: isonomia secret set key", Subject: config.Range{File: "a.hcl", Line: 1, Column: 3}}
	for _, c := range []struct {
		refusal api.Error
		want    []string
	}{
		{api.Error{Code: api.CodeConflict, Where: "volume-db", Message: "the state of volume-db is lost", Hint: "See isonomia snapshots volume-db."},
			[]string{"isonomia: the data of volume db is lost\n", "hint: See isonomia snapshots --system wiki db.\n"}},
		{*message.InvalidModel(config.Diagnostics{problem}, source, false), []string{"a.hcl:1:3: error", "| # isonomia deploy\n", "isonomia secret set --system wiki key"}},
	} {
		n := newFakeNode(t)
		n.answer("GET /v1/status", composeStatus())
		n.refuse("/", c.refusal)
		shown := invoke(t, n, strings.Fields("snapshots --system wiki")).err
		wantContains(t, shown, c.want...)

		var answer struct{ Error api.Error }
		testkit.Check(t, json.Unmarshal([]byte(invoke(t, n, strings.Fields("snapshots --system wiki --json")).out), &answer))
		if e := answer.Error; len(c.refusal.Problems) == 0 {
			wantContains(t, shown, e.Message, e.Hint)
		} else if wantContains(t, shown, e.Diagnostics[0], e.Problems[0].Hint); e.Problems[0].At.Column != 3 {
			t.Errorf("the position is %+v", e.Problems[0].At)
		}
	}
}

// TestHintsCanBePasted reads all texts of the product. The flags of a suggested command must exist. A text of the command
// line that needs --system must take a way that adds it; those of a node get it as errors, events, or in package view.
func TestHintsCanBePasted(t *testing.T) {
	t.Parallel()
	root, checked := commandTree(), 0
	withFlag := regexp.MustCompile(`isonomia ((?:[a-z][a-z-]* ){1,2})(?:[%A-Z]\S* )?--([a-z-]+)`)
	eachText(t, func(at token.Position, text string, within []string) {
		for _, m := range withFlag.FindAllStringSubmatch(text, -1) {
			checked++
			if cmd, _, _ := root.Find(strings.Fields(m[1])); m[2] != "help" && cmd.Flag(m[2]) == nil {
				t.Errorf("%s: %q: there is no such flag", at, m[0])
			}
		}
		completes := []string{"Hint", "hint", "Errorf", "usagef", "withHint", "sayf", "printJSONOrSayf", "warn", "addWarning", "note", "prepare", "Prepare"}
		noHint := []string{"Long", "Short", "Example", "StringVar", "why"}
		safe := func(name string) bool { return slices.Contains(completes, name) || slices.Contains(noHint, name) }
		if strings.HasPrefix(at.Filename, "../cli/") && hint.ForSystem("shop", text) != text && !slices.ContainsFunc(within, safe) {
			t.Errorf("%s: %q would be shown without --system: pass it through console.prepare", at, text)
		}
	})
	if checked < 50 {
		t.Errorf("only %d commands were found", checked)
	}
}

// eachText visits the string literals outside tests, each with the names of the calls, fields and variables that it goes into.
func eachText(t *testing.T, visit func(at token.Position, text string, within []string)) {
	t.Helper()
	files := token.NewFileSet()
	for _, path := range testkit.SourceFiles(t, "..", ".go") {
		if strings.Contains(path, "test") {
			continue
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		testkit.Check(t, err)
		ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
			if literal, ok := n.(*ast.BasicLit); ok && strings.Contains(literal.Value, "isonomia ") {
				var within []string
				for _, outer := range stack {
					within = append(within, destination(outer))
				}
				text, _ := strconv.Unquote(literal.Value)
				visit(files.Position(n.Pos()), text, within)
			}
			return true
		})
	}
}

func destination(n ast.Node) string {
	switch n := n.(type) {
	case *ast.CallExpr:
		return destination(n.Fun)
	case *ast.KeyValueExpr:
		return destination(n.Key)
	case *ast.AssignStmt:
		return destination(n.Lhs[0])
	case *ast.SelectorExpr:
		return n.Sel.Name
	case *ast.Ident:
		return n.Name
	}
	return ""
}
