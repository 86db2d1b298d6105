package compat

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"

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

// importable returns the packages that other modules can use.
func importable(t *testing.T, tree, pattern string) *apidiff.Module {
	t.Helper()
	m := &apidiff.Module{Path: module}
	for _, p := range load(t, tree, 0, pattern) {
		if p.Name != "main" && !strings.Contains(p.PkgPath+"/", "/internal/") {
			m.Packages = append(m.Packages, p.Types)
		}
	}
	return m
}

func TestGoNames_Long(t *testing.T) {
	t.Parallel()
	for _, promise := range []struct {
		of      release.Release
		pattern string
		except  []string
	}{
		{release.Latest, "./...", []string{"./model/state.StateVersion"}},     // it counts up
		{release.First, "./node/api", []string{"./node/api.(*Client).Check"}}, // the releases contradict each other there
	} {
		report := apidiff.ModuleChanges(importable(t, promise.of.Source(t), promise.pattern), importable(t, present, promise.pattern))
		for _, change := range report.Changes {
			if name, _, _ := strings.Cut(change.Message, ":"); !change.Compatible && !slices.Contains(promise.except, name) {
				t.Errorf("since %s: %s", promise.of, change.Message)
			}
		}
	}
}

// lostNames are the names of the first release to which nothing in the second corresponds.
var lostNames = strings.Fields(`model.ModuleOutputs model.QuickDeath model.RepairAttempts node.Noted raftfsm.WAN
	snapshotstore.ChunkSink snapshotstore.KeyedNamer snapshotstore.MaterialiseOptions snapshotstore.Namer
	snapshotstore.PlainNamer snapshotstore.ScanDir snapshotstore.ScanOptions snapshotstore.StateEntry`)

// TestMovedNamesAreForwarded_Long compares only names: apidiff takes an alias of a type in another package for a change.
func TestMovedNamesAreForwarded_Long(t *testing.T) {
	t.Parallel()
	names := func(tree string) (all []string) {
		for _, p := range importable(t, tree, "./...").Packages {
			for _, name := range p.Scope().Names() {
				if p.Scope().Lookup(name).Exported() {
					all = append(all, strings.TrimPrefix(p.Path(), module+"/")+"."+name)
				}
			}
		}
		return all
	}
	for _, gone := range missing(names(release.First.Source(t)), append(names(present), lostNames...)) {
		t.Errorf("gone since %s: %s", release.First, gone)
	}
}
