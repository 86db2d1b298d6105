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
		{release.Latest, "./...", nil},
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
