package events

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// kindArgument lists the functions that record an event, with the position of the kind among their arguments.
var kindArgument = map[string]int{"emit": 0, "Emit": 0, "emitf": 0, "emitEvent": 0, "tell": 0, "begin": 4}

// computedKinds lists the values of each expression that gives an api.Event its kind at run time.
var computedKinds = map[string][]string{
	"kind": nil, // a parameter or variable, whose values are found where they are passed or assigned
	"shownKind": {"restore", state.KindDeploy, state.KindUndeploy, state.KindRollback, state.KindRestart, state.KindStop,
		state.KindStart, state.KindScale, state.KindRun},
	"e.Kind":            nil, // a copy of another event
	"c.Kind":            {state.KindAdapt, state.KindAuto},
	"string(c.Outcome)": {string(state.Settled), string(state.Stuck)},
	"state.KindRecover": {state.KindRecover},
	`"drill-" + string(result.Verdict)`: {"drill-" + string(state.DrillPassed), "drill-" + string(state.DrillFailed),
		"drill-" + string(state.DrillShrunk), "drill-" + string(state.DrillUntried)},
}

// TestKindsAreDocumented compares the tables of event kinds with the source, in both directions.
func TestKindsAreDocumented(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/appendix/EVENTS.md")
	testkit.Check(t, err)
	used := usedKinds(t)
	documented := map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([^|]+)` \\|").FindAllStringSubmatch(string(page), -1) {
		for kind := range strings.SplitSeq(row[1], "`, `") {
			documented[kind] = true
			if !used[kind] {
				t.Errorf("EVENTS.md lists the kind %q, which the source does not use", kind)
			}
		}
	}
	for kind := range used {
		if !documented[kind] {
			t.Errorf("the source uses the kind %q, which EVENTS.md does not list", kind)
		}
	}
}

// usedKinds returns the kinds of the events that the packages below node record.
func usedKinds(t *testing.T) map[string]bool {
	source := kindSource{constants: map[string]string{}}
	walkSource(t, source.collect)
	used := map[string]bool{}
	for _, e := range source.fields {
		kinds, isComputed := computedKinds[types.ExprString(e)]
		if _, isConstant := source.value(e); !isConstant && !isComputed {
			t.Errorf("an event has the kind %s: add its values to computedKinds", types.ExprString(e))
		}
		for _, kind := range kinds {
			used[kind] = true
		}
	}
	for _, e := range append(source.fields, source.passed...) {
		if kind, ok := source.value(e); ok {
			used[kind] = true
		}
	}
	return used
}

// walkSource visits the syntax of the packages below node, without their tests.
func walkSource(t *testing.T, visit func(ast.Node)) {
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for n := range ast.Preorder(file) {
			visit(n)
		}
		return nil
	})
	testkit.Check(t, err)
}

// kindSource is what the source says about the kinds of events.
type kindSource struct {
	constants map[string]string // the string constants with "event" in their name
	fields    []ast.Expr        // the Kind of each api.Event literal
	passed    []ast.Expr        // what is passed as a kind, or assigned to a variable named kind
}

func (s *kindSource) collect(n ast.Node) {
	switch n := n.(type) {
	case *ast.ValueSpec:
		for i, e := range n.Values {
			if value, ok := s.value(e); ok && strings.Contains(strings.ToLower(n.Names[i].Name), "event") {
				s.constants[n.Names[i].Name] = value
			}
		}
	case *ast.CompositeLit:
		if n.Type == nil || types.ExprString(n.Type) != "api.Event" {
			return
		}
		for _, e := range n.Elts {
			if field, ok := e.(*ast.KeyValueExpr); ok && lastName(field.Key) == "Kind" {
				s.fields = append(s.fields, field.Value)
			}
		}
	case *ast.CallExpr:
		if i, ok := kindArgument[lastName(n.Fun)]; ok && i < len(n.Args) {
			s.passed = append(s.passed, n.Args[i])
		}
	case *ast.AssignStmt:
		for i, e := range n.Rhs {
			// Other things have kinds too, so a string literal is no evidence of an event here.
			if _, isLiteral := e.(*ast.BasicLit); !isLiteral && lastName(n.Lhs[i]) == "kind" {
				s.passed = append(s.passed, e)
			}
		}
	}
}

// value returns the value of a string literal, or of a constant in s.constants.
func (s *kindSource) value(e ast.Expr) (string, bool) {
	if literal, ok := e.(*ast.BasicLit); ok {
		value, err := strconv.Unquote(literal.Value)
		return value, err == nil
	}
	value, ok := s.constants[lastName(e)]
	return value, ok
}

// lastName returns the name of an identifier, or the name after the dot of a selector.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
