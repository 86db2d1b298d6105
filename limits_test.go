package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestHCLHasOneEntrance: only the packages that enforce the limits call HCL's parsers and its evaluator.
func TestHCLHasOneEntrance(t *testing.T) {
	t.Parallel()
	const hcl = "github.com/hashicorp/hcl/v2"
	rules := []struct{ uses, files *regexp.Regexp }{
		{regexp.MustCompile(`^(hclsyntax\.Parse|(json|hclparse|hclsimple|hclwrite)\.)`), regexp.MustCompile(`^model/config/syntax/`)},
		{regexp.MustCompile(`^hclsyntax\.Lex`), regexp.MustCompile(`^model/config/(syntax|limits)/`)},
		{regexp.MustCompile(`^(gohcl\.|hcldec\.|typeexpr\.Type(Constraint|$)|\.(Value|TraverseAbs|TraverseRel)$)`), regexp.MustCompile(`^model/config/internal/eval/`)},
	}
	found := make([]bool, len(rules))
	for _, p := range list(t) {
		if !strings.Contains(strings.Join(p.Imports, " "), hcl) {
			continue
		}
		for _, file := range p.GoFiles {
			f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, file), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			name := path.Join(strings.TrimPrefix(p.ImportPath, module), file)
			for _, use := range usesOf(f, hcl) {
				for i, rule := range rules {
					if !rule.uses.MatchString(use) {
						continue
					}
					if found[i] = true; !rule.files.MatchString(name) {
						t.Errorf("%s uses %s, which is only for %s", name, use, rule.files)
					}
				}
			}
		}
	}
	for i, rule := range rules {
		if !found[i] {
			t.Errorf("nothing uses %s: the rule is out of date", rule.uses)
		}
	}
}

// usesOf returns PACKAGE.NAME for each use of a library's packages, and .NAME for each call of a method with one argument.
func usesOf(f *ast.File, library string) (uses []string) {
	packages := map[string]string{} // by the name in this file
	for _, imp := range f.Imports {
		if p := strings.Trim(imp.Path.Value, `"`); strings.HasPrefix(p, library) {
			name := path.Base(p)
			if imp.Name != nil {
				name = imp.Name.Name
			}
			packages[name] = path.Base(p)
		}
	}
	for n := range ast.Preorder(f) {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok && packages[x.Name] != "" {
				uses = append(uses, packages[x.Name]+"."+n.Sel.Name)
			}
		case *ast.CallExpr:
			if method, ok := n.Fun.(*ast.SelectorExpr); ok && len(n.Args) == 1 {
				uses = append(uses, "."+method.Sel.Name)
			}
		}
	}
	return uses
}
