package compat

import (
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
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

var (
	internalFolders = regexp.MustCompile(`/internal/(\w+/)+`)
	movedAlias      = regexp.MustCompile(`\b(OfflineBackup|HTTPS)\b`) // exported names of internal types that moved
	changedType     = regexp.MustCompile(`: changed from (.+) to (.+)$`)
)

// onlyMoved reports whether two types in a message of apidiff differ only in the folders between internal/ and a package.
// No other module can spell those. The names of the package and the type, and the rest of a signature, must stay.
func onlyMoved(message string) bool {
	before := changedType.FindStringSubmatch(message)
	after := changedType.FindStringSubmatch(internalFolders.ReplaceAllString(message, "/internal/"))
	if before == nil || after[1] != after[2] {
		return false
	}
	return before[1] != before[2] || movedAlias.MatchString(before[1])
}

// behindAliases lists the exported fields and methods of the types that movedAlias names.
func behindAliases(m *apidiff.Module) (members []string) {
	for _, p := range m.Packages {
		for _, name := range p.Scope().Names() {
			o := p.Scope().Lookup(name)
			if _, isAlias := o.Type().(*types.Alias); isAlias && movedAlias.MatchString(name) {
				members = append(members, membersOf(o, (*types.Package).Name)...)
			}
		}
	}
	return members
}

// membersOf lists the exported fields and methods of a type.
func membersOf(typ types.Object, qualifier types.Qualifier) (members []string) {
	add := func(o types.Object) {
		if o.Exported() {
			members = append(members, typ.Name()+"."+o.Name()+" "+types.TypeString(o.Type(), qualifier))
		}
	}
	for method := range types.NewMethodSet(types.NewPointer(typ.Type())).Methods() {
		add(method.Obj())
	}
	if s, ok := typ.Type().Underlying().(*types.Struct); ok {
		for field := range s.Fields() {
			add(field)
		}
	}
	return members
}

const planPackage = module + "/model/plan"

var (
	planQualifier = regexp.MustCompile(planPackage + `(/internal/\w+)?\.`)
	parameterName = regexp.MustCompile(`(\(|, )[a-z]\w* `)
)

func withoutPlanQualifiers(text string) string {
	return parameterName.ReplaceAllString(planQualifier.ReplaceAllString(text, ""), "$1")
}

func planScope(m *apidiff.Module) *types.Scope {
	for _, p := range m.Packages {
		if p.Path() == planPackage {
			return p.Scope()
		}
	}
	return new(types.Scope)
}

// planAliases returns the names of the types that model/plan forwards to its internal packages.
func planAliases(m *apidiff.Module) []string {
	scope := planScope(m)
	return slices.DeleteFunc(scope.Names(), func(name string) bool {
		_, isAlias := scope.Lookup(name).Type().(*types.Alias)
		return !isAlias
	})
}

// onlyMovedBelowPlan reports whether two types in a message of apidiff differ only in that one of aliases has become an alias.
// apidiff does not compare the members of such a type, so planMembers lists them.
func onlyMovedBelowPlan(message string, aliases []string) bool {
	changed := changedType.FindStringSubmatch(withoutPlanQualifiers(message))
	return changed != nil && changed[1] == changed[2] && regexp.MustCompile(`\b(`+strings.Join(aliases, "|")+`)\b`).MatchString(changed[1])
}

// planMembers lists the exported fields and methods of some types of model/plan.
func planMembers(m *apidiff.Module, names []string) (all []string) {
	for _, name := range names {
		if o := planScope(m).Lookup(name); o != nil {
			for _, member := range membersOf(o, nil) {
				all = append(all, withoutPlanQualifiers(member))
			}
		}
	}
	return all
}

func TestOnlyMoved(t *testing.T) {
	for message, want := range map[string]bool{
		"F: changed from func(m/internal/a.T) to func(m/internal/net/a.T)":      true,
		"F: changed from func(m/internal/a.T) to func(m/internal/net/a.T, int)": false,
		"V: changed from m/internal/a.T to m/internal/net/a.U":                  false,
		"V: changed from m/internal/a.T to m/internal/net/b.T":                  false,
		"V: changed from m/a.T to m/internal/a.T":                               false,
		"V: changed from T to T":                                                false,
		"V: removed":                                                            false,
	} {
		if onlyMoved(message) != want {
			t.Errorf("%s: want %v", message, want)
		}
	}
}

//ci:share-9
//ci:releases
//soak:releases
func TestGoNames_Long(t *testing.T) {
	t.Parallel()
	type promise struct {
		of      release.Release
		pattern string
		except  []string
	}
	var promises []promise
	if slices.Contains(release.Selected(), release.First) { // the releases contradict each other there
		promises = append(promises, promise{release.First, "./node/api", []string{"./node/api.(*Client).Check"}})
	}
	for _, r := range keptWhole {
		promises = append(promises, promise{r, "./...", []string{
			"./model/state.StateVersion", "./model.StateVersion", // it counts up
			"./node/agent/data.(*Store).BaseBackup", "./node/agent/data.(*Store).Extend", // their arguments always had internal types
		}})
	}
	for _, promise := range promises {
		old, now := importable(t, promise.of.Source(t), promise.pattern), importable(t, present, promise.pattern)
		aliases := planAliases(now)
		for _, gone := range append(missing(behindAliases(old), behindAliases(now)), missing(planMembers(old, aliases), planMembers(now, aliases))...) {
			t.Errorf("gone since %s: %s", promise.of, gone)
		}
		report := apidiff.ModuleChanges(old, now)
		for _, change := range report.Changes {
			name, _, _ := strings.Cut(change.Message, ":")
			moved := onlyMoved(change.Message) || len(aliases) > 0 && onlyMovedBelowPlan(change.Message, aliases)
			if excused := moved || slices.Contains(promise.except, name); !change.Compatible && !excused {
				t.Errorf("since %s: %s", promise.of, change.Message)
			}
		}
	}
}

// lostNames are the names of the first release to which nothing in the second corresponds.
var lostNames = strings.Fields(`model.ModuleOutputs model.QuickDeath model.RepairAttempts node.Noted raftfsm.WAN
	snapshotstore.ChunkSink snapshotstore.KeyedNamer snapshotstore.MaterialiseOptions snapshotstore.Namer
	snapshotstore.PlainNamer snapshotstore.ScanDir snapshotstore.ScanOptions snapshotstore.StateEntry`)

// TestMovedNamesAreForwarded compares only names: apidiff takes an alias of a type in another package for a change.
//
//soak:releases
func TestMovedNamesAreForwarded(t *testing.T) {
	soak.Only(t)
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
