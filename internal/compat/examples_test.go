package compat

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"golang.org/x/tools/go/packages"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
)

// load returns packages of a source tree, with their types and whatever more mode asks for.
func load(t *testing.T, tree string, mode packages.LoadMode, patterns ...string) []*packages.Package {
	t.Helper()
	cfg := &packages.Config{Context: t.Context(), Dir: tree, BuildFlags: []string{"-trimpath"}, Mode: mode | packages.NeedName | packages.NeedTypes}
	pkgs, err := packages.Load(cfg, patterns...)
	if err != nil || len(pkgs) == 0 || packages.PrintErrors(pkgs) > 0 {
		t.Fatalf("%q in %s does not load: %v", patterns, tree, err)
	}
	return pkgs
}

var goBlock = regexp.MustCompile("(?s)```go\n(.*?)```")

// aroundGoBlock makes a file of the manual's statements. It also uses what the page shows only in its text.
const aroundGoBlock = `package manual

import (
	"context"
	"log"

	"` + module + `/node/api"
	"` + module + `/node/client"
)

func _(ctx context.Context, socket, url, token string, pem []byte) {
	api.NewClient(socket)
	api.NewHTTPSClient(url, token, pem)
	client.Connect(client.Config{Node: url, Token: token, CA: pem})
	new(client.Client).Submit(ctx, new(client.Change))
%s}`

// documentedGo returns the Go code that the manual of a source tree shows or links to, as whole files by their origin.
func documentedGo(t *testing.T, tree string) map[string]string {
	t.Helper()
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(tree, name))
		testkit.Check(t, err)
		return string(text)
	}
	const page, program = "docs/internals/API.md", "node/client/example_test.go"
	files := map[string]string{program: read(program)}
	for i, block := range goBlock.FindAllStringSubmatch(read(page), -1) {
		files[fmt.Sprintf("example %d of %s", i+1, page)] = fmt.Sprintf(aroundGoBlock, block[1])
	}
	if len(files) == 1 {
		t.Fatalf("%s has no Go example", page)
	}
	return files
}

// loadedPackages is a types.Importer.
type loadedPackages []*packages.Package

func (l loadedPackages) Import(path string) (*types.Package, error) {
	if i := slices.IndexFunc(l, func(p *packages.Package) bool { return p.PkgPath == path }); i >= 0 {
		return l[i].Types, nil
	}
	return nil, errors.New("add it to the packages that typeCheck loads")
}

// typeCheck checks files against this tree. It allows unused variables, because the manual omits the error checks.
func typeCheck(t *testing.T, files map[string]string) {
	t.Helper()
	cfg := types.Config{
		Importer: loadedPackages(load(t, present, 0, "context", "errors", "fmt", "log", "./node/api", "./node/client")),
		Error: func(err error) {
			if e, ok := errors.AsType[types.Error](err); !ok || !e.Soft {
				t.Error(err)
			}
		},
	}
	for name, text := range files {
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, name, text, 0)
		testkit.Check(t, err)
		_, _ = cfg.Check(name, positions, []*ast.File{file}, nil) // cfg.Error gets every error
	}
}

func TestDocumentedGoCompiles(t *testing.T) {
	t.Parallel()
	typeCheck(t, documentedGo(t, present))
}

//ci:share-9
func TestDocumentedGoOfARelease_Long(t *testing.T) {
	t.Parallel()
	typeCheck(t, documentedGo(t, release.Latest.Source(t)))
}
