package soak

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const root = "../../.."

// A name is a function or variable of a package, by the package's directory. Methods of one name count as one.
type name struct{ dir, ident string }

// TestEverySoakTestHasAPart fails for a test whose soak no target would run.
func TestEverySoakTestHasAPart(t *testing.T) {
	listed, err := exec.Command("./run", "tests").Output()
	testkit.Check(t, err)
	tests := testsThatAsk(t)
	if len(tests) < 30 {
		t.Fatalf("only these tests ask for the soak: %v", tests)
	}
	for _, test := range tests {
		if !strings.Contains(string(listed), " ./"+test.dir+" "+test.ident+"\n") {
			t.Errorf("%s in %s does more in the soak, and is in no part: write //soak:PART above it", test.ident, test.dir)
		}
	}
}

// testsThatAsk returns the tests that use this package, directly or through other functions.
func testsThatAsk(t *testing.T) (tests []name) {
	users := map[name][]name{}
	for _, path := range testkit.SourceFiles(t, root, ".go") {
		addUses(t, path, users)
	}
	var reached []name
	for used := range users {
		if used.dir == here {
			reached = append(reached, used)
		}
	}
	for i := 0; i < len(reached); i++ {
		for _, user := range users[reached[i]] {
			if !slices.Contains(reached, user) {
				reached = append(reached, user)
			}
		}
	}
	return slices.DeleteFunc(reached, func(n name) bool { return !strings.HasPrefix(n.ident, "Test") })
}

const here = "internal/testkit/soak"

// addUses records which declarations of a file mention which names.
func addUses(t *testing.T, path string, users map[name][]name) {
	dir, _ := filepath.Rel(root, filepath.Dir(path))
	if dir == here {
		return
	}
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	testkit.Check(t, err)
	imported := map[string]string{}
	for _, spec := range file.Imports {
		_, ours, _ := strings.Cut(strings.Trim(spec.Path.Value, `"`), "/isonomia/")
		imported[filepath.Base(ours)] = ours
	}
	ast.Inspect(file, func(declaration ast.Node) bool {
		var user name
		switch d := declaration.(type) {
		case *ast.FuncDecl:
			user = name{dir, d.Name.Name}
		case *ast.ValueSpec:
			user = name{dir, d.Names[0].Name}
		default:
			return true
		}
		for node := range ast.Preorder(declaration) {
			switch n := node.(type) {
			case *ast.BasicLit:
				if strings.HasPrefix(n.Value, `"`+depthEnv) {
					t.Errorf("%s reads %s itself: use package soak", path, n.Value)
				}
			case *ast.Ident:
				users[name{dir, n.Name}] = append(users[name{dir, n.Name}], user)
			case *ast.SelectorExpr:
				if pkg, ok := n.X.(*ast.Ident); ok && imported[pkg.Name] != "" {
					used := name{imported[pkg.Name], n.Sel.Name}
					users[used] = append(users[used], user)
				}
			}
		}
		return false
	})
}

// A target that make takes for phony gets no pattern rule, and succeeds without a test.
func TestEveryPartHasARecipe(t *testing.T) {
	if _, err := exec.LookPath("make"); err != nil {
		testkit.Missing(t, "make")
	}
	listed, err := exec.CommandContext(t.Context(), "./run", "parts").Output()
	testkit.Check(t, err)
	parts, args := strings.Fields(string(listed)), []string{"--dry-run", "-C", root}
	for _, part := range parts {
		args = append(args, "soak-"+part)
	}
	recipes, err := exec.CommandContext(t.Context(), "make", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, recipes)
	}
	for _, part := range parts {
		if !strings.Contains(string(recipes), "/run "+part+"\n") {
			t.Errorf("make soak-%s runs nothing", part)
		}
	}
}
