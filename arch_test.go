package main

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/isonomia-mesh/isonomia/"

type listed struct {
	ImportPath string
	Dir        string
	GoFiles    []string
	Imports    []string
	Doc        string
}

func list(t *testing.T) []listed {
	t.Helper()
	out, err := exec.Command("go", "list", "-json=ImportPath,Dir,GoFiles,Imports,Doc", "./...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var pkgs []listed
	for dec := json.NewDecoder(strings.NewReader(string(out))); dec.More(); {
		var p listed
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
	return pkgs
}

// TestModelIsPure looks for what would make a decision differ between two machines, or do I/O.
func TestModelIsPure(t *testing.T) {
	barred := []string{"os", "net", "sync", "log", "math/rand", "io/ioutil", "os/exec", "syscall", "unsafe", "crypto/rand", module + "internal"}
	fset := token.NewFileSet()
	var files []string
	for _, p := range list(t) {
		for _, file := range p.GoFiles {
			if (decisions + pureText).has(strings.TrimPrefix(p.ImportPath, module)) {
				files = append(files, filepath.Join(p.Dir, file))
			}
		}
	}
	if len(files) < 20 {
		t.Fatalf("only %d files", len(files))
	}
	for _, path := range files {
		f, err := parser.ParseFile(fset, path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, imp := range f.Imports {
			name, _ := strconv.Unquote(imp.Path.Value)
			if name == "net/netip" || name == "net/url" || pureText.has(strings.TrimPrefix(name, module)) { // they only work on text
				continue
			}
			if slices.ContainsFunc(barred, func(b string) bool { return name == b || strings.HasPrefix(name, b+"/") }) {
				t.Errorf("%s imports %s", path, name)
			}
		}
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				t.Errorf("%s starts a goroutine", fset.Position(n.Pos()))
			case *ast.SelectorExpr:
				if x, ok := n.X.(*ast.Ident); ok && x.Name == "time" && slices.Contains([]string{"Now", "Since", "Until", "Sleep", "After", "NewTimer", "Tick"}, n.Sel.Name) {
					t.Errorf("%s reads the clock: time.%s", fset.Position(n.Pos()), n.Sel.Name)
				}
			}
			return true
		})
	}
}

// startsPrograms are the packages that may start programs themselves, with what for. All others go through activate/runner.
var startsPrograms = map[string]string{
	"activate/runner":            "work on a state, as its owner and in a view",
	"activate/keeper":            "services",
	"activate/confine":           "prlimit for a service",
	"activate/net/acceptor":      "a program for each connection, inside a service",
	"activate/process":           "health checks and commands beside a service",
	"activate/oci":               "commands inside a container",
	"activate/modules/statetest": "tests",
	"node":                       "asking whether the machine shuts down",
	"node/client/nix":            "nix-store, for the closure of a package",
	"snapshotstore/upload":       "git, for the modes of files on Windows",
	"node/build":                 "builds, in their sandbox",

	"internal/linux/apparmor":                "apparmor_parser, which loads the profile for images",
	"activate/mirror/drbd":                   "the tools of DRBD and XFS",
	"activate/mirror/detached":               "relay and syncer",
	"activate/mirror/syncer/syncertest":      "tests",
	"snapshotstore/backup/remote/remotetest": "tests",
}

// TestWorkGoesThroughTheRunner keeps the modules and the agent from starting a program with the agent's own rights and files.
func TestWorkGoesThroughTheRunner(t *testing.T) {
	starts := regexp.MustCompile(`exec\.Command|exec\.Cmd\{|\.ForkExec\(|\.StartProcess\(`)
	for _, p := range list(t) {
		name := strings.TrimPrefix(p.ImportPath, module)
		if top, _, _ := strings.Cut(name, "/"); top == "cli" || top == "testcluster" || set("internal/testkit/... node/client/...").has(name) || startsPrograms[name] != "" {
			continue
		}
		for _, file := range p.GoFiles {
			text, err := os.ReadFile(filepath.Join(p.Dir, file))
			if err != nil {
				t.Fatal(err)
			}
			if call := starts.Find(text); call != nil {
				t.Errorf("%s/%s has %s: use activate/runner", name, file, call)
			}
		}
	}
}

// TestOnlyStateKnowsOldVersions keeps checks of old versions out of all other packages. They would be dead code, because an agent runs nothing
// while State is outdated. State.IsUpgraded tells the latest release from this one.
func TestOnlyStateKnowsOldVersions(t *testing.T) {
	ofOtherThings := []string{"w.Version > willVersion", "n.Version > mirrorCopyRecordVersion", "s.Version > v.data", "req.Version > 0"}
	isVersion := func(e ast.Expr) bool {
		field, ok := e.(*ast.SelectorExpr)
		return ok && slices.Contains([]string{"Version", "StateMax", "StateVersion"}, field.Sel.Name)
	}
	fset := token.NewFileSet()
	for _, p := range list(t) {
		if p.ImportPath == module+"model/state" {
			continue
		}
		for _, file := range p.GoFiles {
			f, err := parser.ParseFile(fset, filepath.Join(p.Dir, file), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for n := range ast.Preorder(f) {
				e, ok := n.(*ast.BinaryExpr)
				if !ok || !slices.Contains([]token.Token{token.LSS, token.LEQ, token.GTR, token.GEQ}, e.Op) || !isVersion(e.X) && !isVersion(e.Y) {
					continue
				}
				text := types.ExprString(e)
				if refusesNewer := strings.HasSuffix(text, " > state.StateVersion"); !refusesNewer && !slices.Contains(ofOtherThings, text) {
					t.Errorf("%s has %s: ask State.IsUpgraded, or a method in model/state", fset.Position(e.Pos()), text)
				}
			}
		}
	}
}

// TestWorkHasAUser keeps a command from running as the agent because its User was forgotten. A model can choose the programs of most modules.
func TestWorkHasAUser(t *testing.T) {
	exceptions := map[string]string{
		"activate/modules/dysnomia":             "needs a node that allows root",
		"activate/modules/systemd":              "needs a node that allows root",
		"activate/modules/statedir/statedir.go": "the machine's cp keeps owners",
		"activate/modules/redis/shell.go":       "the agent chooses the user of a shell",
		"node/data/drill/sandbox":               "this program, which gives each service of a drill its user",
		"node/data/drill/inside":                "the keeper of a drill",
		"node/monitor/machine/firewall.go":      "only root may list the rules of a firewall",
	}
	for _, p := range list(t) {
		name := strings.TrimPrefix(p.ImportPath, module)
		for _, file := range p.GoFiles {
			text, err := os.ReadFile(filepath.Join(p.Dir, file))
			if err != nil {
				t.Fatal(err)
			}
			for function := range strings.SplitSeq(string(text), "\nfunc ") {
				runs := strings.Contains(function, "runner.Command{Program")
				hasUser := strings.Contains(function, "User:") || strings.Contains(function, ".User = ")
				if runs && !hasUser && exceptions[name]+exceptions[name+"/"+file] == "" {
					t.Errorf("%s/%s: func %.40s... runs a program as the agent", name, file, function)
				}
			}
		}
	}
}

// TestMainIsThin keeps logic out of main.go.
func TestMainIsThin(t *testing.T) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "main.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	if n := fset.Position(f.End()).Line; n > 16 {
		t.Errorf("main.go has %d lines", n)
	}
}
