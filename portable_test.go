package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// TestClientDoesNotImportTheAgent: on macOS and Windows, the program has none of the packages that need Linux.
func TestClientDoesNotImportTheAgent(t *testing.T) {
	t.Parallel()
	list := exec.CommandContext(t.Context(), "go", "list", "-e", "-deps", "-f", "{{.ImportPath}} {{join .Imports \" \"}}", ".")
	list.Env = append(os.Environ(), "GOOS=windows")
	out, err := list.Output()
	if err != nil || !strings.Contains(string(out), module+"node/client") {
		t.Fatalf("go list: %v\n%s", err, out)
	}
	needsLinux := regexp.MustCompile(` (golang.org/x/sys/unix|` + module + `(node|activate\S*|raftfsm|snapshotstore|cli/child))\s`)
	for line := range strings.Lines(string(out)) {
		if found := needsLinux.FindStringSubmatch(line); found != nil && strings.HasPrefix(line, module) {
			t.Errorf("%s imports %s: do that from a file with //go:build linux", strings.Fields(line)[0], found[1])
		}
	}
}

// TestClientCompilesElsewhere_Long checks the types for macOS and Windows. Compiling the libraries would take minutes.
func TestClientCompilesElsewhere_Long(t *testing.T) {
	t.Parallel()
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	parse := func(fset *token.FileSet, path string, text []byte) (*ast.File, error) {
		file, err := parser.ParseFile(fset, path, text, parser.SkipObjectResolution)
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && !strings.HasPrefix(path, here) {
				f.Body = nil
			}
		}
		return file, err
	}
	for _, goos := range []string{"darwin", "windows"} {
		loaded, err := packages.Load(&packages.Config{Context: t.Context(), ParseFile: parse, Env: append(os.Environ(), "GOOS="+goos, "CGO_ENABLED=0"),
			Mode: packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedTypes | packages.NeedSyntax}, ".")
		if err != nil {
			t.Fatal(err)
		}
		packages.Visit(loaded, nil, func(p *packages.Package) {
			for _, e := range p.Errors {
				if strings.HasPrefix(p.PkgPath+"/", module) {
					t.Errorf("%s: %v", goos, e)
				}
			}
		})
	}
}
