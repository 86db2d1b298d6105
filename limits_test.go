package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestHCLHasOneEntrance: only the packages that enforce the limits call HCL's parsers and its evaluator.
func TestHCLHasOneEntrance(t *testing.T) {
	t.Parallel()
	const hcl = "github.com/hashicorp/hcl/v2"
	rules := []struct{ uses, files *regexp.Regexp }{
		{regexp.MustCompile(`^(hclsyntax\.Parse|(json|hclparse|hclsimple|hclwrite)\.)`), regexp.MustCompile(`^model/config/syntax/`)},
		{regexp.MustCompile(`^hclsyntax\.Lex`), regexp.MustCompile(`^model/config/(syntax|limits)/`)},
		{regexp.MustCompile(`^(gohcl\.|hcldec\.|typeexpr\.Type(Constraint|$)|\.(Value|TraverseAbs|TraverseRel)$)`), regexp.MustCompile(`^model/config/eval/`)},
	}
	found := make([]bool, len(rules))
	for _, p := range list(t) {
		if !strings.Contains(strings.Join(p.Imports, " "), hcl) {
			continue
		}
		for _, file := range p.GoFiles {
			f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, file), nil, 0)
			testkit.Check(t, err)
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

// TestLimitsAreDocumented compares each row of the table with the constants that it names.
func TestLimitsAreDocumented(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("docs/appendix/LIMITS.md")
	testkit.Check(t, err)
	shifts := map[string]int{"KiB": 10, "MiB": 20, "GiB": 30, "TiB": 40, "PiB": 50}
	rows := regexp.MustCompile(`(?m)^\| ([^*].*) \| (.*) \| (.*) \|$`).FindAllStringSubmatch(string(page), -1)
	if len(rows) < 2 {
		t.Fatal("there is no table")
	}
	for _, row := range rows[1:] {
		digits, unit, _ := strings.Cut(strings.ReplaceAll(row[2], ",", ""), " ")
		n, _ := strconv.ParseInt(digits, 10, 64)
		for name := range strings.SplitSeq(strings.ReplaceAll(row[3], "`", ""), ", ") {
			if got := constantOf(t, name); got != strconv.FormatInt(n<<shifts[unit], 10) {
				t.Errorf("%s: the page says %s, and %s is %s", row[1], row[2], name, got)
			}
		}
	}
}

// constantOf returns the value of DIRECTORY.NAME or DIRECTORY.NAME.FIELD, which must be written with numbers alone.
func constantOf(t *testing.T, qualified string) string {
	dir, name, _ := strings.Cut(qualified, ".")
	name, field, _ := strings.Cut(name, ".")
	if field != "" {
		field = `.*\b` + field + ": "
	}
	declaration := regexp.MustCompile(`(?m)^(?:\t|const |var )` + name + ` += ` + field + `([^,/}\n]+)`)
	files, _ := filepath.Glob(dir + "/*.go")
	for _, file := range files {
		text, _ := os.ReadFile(file)
		if found := declaration.FindSubmatch(text); found != nil {
			v, err := types.Eval(token.NewFileSet(), nil, token.NoPos, string(found[1]))
			if err != nil {
				t.Fatalf("%s: %v", qualified, err)
			}
			return v.Value.ExactString()
		}
	}
	return "not declared"
}
