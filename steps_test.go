package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

var (
	destroys = regexp.MustCompile(`(?i)(^|\.)(remove|rename|replace|delete|discard|drop|forget|truncate|wipe|tidy|promote|rewind)\w*$`)
	cleansUp = regexp.MustCompile(`(?i)(^|\.)(remove|delete|discard|drop|close|errorf)\w*$`)
)

// unguardedStep returns a destructive call among the arguments of cmp.Or or errors.Join that would run although an
// earlier step has failed. Clean-up may: it follows only errors, and other clean-up.
func unguardedStep(node ast.Node) string {
	all, ok := node.(*ast.CallExpr)
	if !ok || !slices.Contains([]string{"cmp.Or", "errors.Join"}, types.ExprString(all.Fun)) {
		return ""
	}
	afterStep, afterCall := false, false
	for _, arg := range all.Args {
		call, ok := arg.(*ast.CallExpr)
		if !ok {
			continue
		}
		name := types.ExprString(call.Fun)
		publishes := afterCall && strings.HasSuffix(name, "Rename") // even a failed Close leaves half a file
		if publishes || afterStep && destroys.MatchString(name) {
			return name
		}
		afterStep, afterCall = afterStep || !cleansUp.MatchString(name), true
	}
	return ""
}

func TestNoDestructiveStepFollowsAFailedOne(t *testing.T) {
	for text, want := range map[string]string{
		"cmp.Or(s.Stop(), os.RemoveAll(dir))":          "os.RemoveAll",
		"errors.Join(err, f.Close(), os.Rename(a, b))": "os.Rename",
		"errors.Join(err, f.Close(), os.Remove(a))":    "",
	} {
		if expr, err := parser.ParseExpr(text); err != nil || unguardedStep(expr) != want {
			t.Errorf("%s: want %q (%v)", text, want, err)
		}
	}
	fset := token.NewFileSet()
	for _, p := range list(t) {
		if testSupport.has(strings.TrimPrefix(p.ImportPath, module)) {
			continue
		}
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			testkit.Check(t, err)
			for node := range ast.Preorder(file) {
				if step := unguardedStep(node); step != "" {
					t.Errorf("%s: %s runs even if the step before it fails: write if err != nil", fset.Position(node.Pos()), step)
				}
			}
		}
	}
}
