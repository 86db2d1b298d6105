package content

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/treetest"
)

func TestReferred(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	s.Instances = s.Instances.Set("a/instance", state.Instance{InstanceSpec: specOf("a", "instance")})
	s.Specs = s.Specs.Set("a/old", specOf("a", "old")).Set("b/other", specOf("b", "other")).Set("b/none", specOf("b", ""))
	s.Intents = s.Intents.Set("i", state.Intent{Packages: map[string]string{"web": "intent"}})
	s.Builds = s.Builds.Set("in", state.BuildRecord{Output: "built"})
	s.Pending = s.Pending.Set("p", state.Pending{Parts: []state.Part{{Packages: map[string]string{"web": "begun"}}, {Added: []state.InstanceSpec{specOf("a", "part")}}}})
	uses := specOf("a", "old")
	uses.Spec.Uses = map[string]string{"tools": "used"}
	s.Specs = s.Specs.Set("a/uses", uses)
	want := []string{"begun", "built", "instance", "intent", "old", "other", "part", "used"}
	if got := slices.Sorted(maps.Keys(referred(s))); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := slices.Sorted(maps.Keys(referredOn(s, "a"))); !slices.Equal(got, []string{"instance", "old", "used"}) {
		t.Errorf("on a: %q", got)
	}
}

func TestReferencesExpire(t *testing.T) {
	t.Parallel()
	seen, now := map[string]time.Time{}, time.Unix(1000, 0)
	for _, step := range []struct {
		after    time.Duration
		referred string
		expired  string
	}{
		{0, "a b", ""}, {50 * time.Second, "b", ""}, {time.Second, "a b", ""},
		{time.Minute - 1, "b", ""}, {1, "b", "a"}, {time.Hour, "", "a b"},
	} {
		now = now.Add(step.after)
		referred := map[string]bool{}
		for _, tree := range strings.Fields(step.referred) {
			referred[tree] = true
		}
		if got := strings.Join(refresh(seen, referred, now, time.Minute), " "); got != step.expired {
			t.Errorf("at %v: %q expired, not %q", now.Unix(), got, step.expired)
		}
	}
}

// Packages of the last two generations stay, so that a rollback finds everything. A package of which nothing is known
// goes after the grace time, and files that are no packages are left alone.
func TestDirectoriesAreCollected(t *testing.T) {
	t.Parallel()
	s := stateOf("a")
	c := newStores(t, s)["a"]
	lay := func(text string) string {
		pkg := treetest.Put(t, c.cfg.Objects, map[string]string{"data": text})
		if err := c.Unpack(t.Context(), pkg); err != nil {
			t.Fatal(err)
		}
		return pkg
	}
	first, second, stray := lay("one"), lay("two"), lay("of no use to anybody")
	s.Specs = s.Specs.Set("a/1", specOf("a", first)).Set("a/2", specOf("a", second))
	s.Instances = s.Instances.Set("a/2", state.Instance{InstanceSpec: specOf("a", second)})
	foreign := filepath.Join(c.cfg.Dir, "notes")
	if err := os.WriteFile(foreign, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	rounds := c.newCollector()
	rounds.now = func() time.Time { return now }
	for _, step := range []struct {
		after time.Duration
		stray bool
	}{{0, true}, {Grace - time.Second, true}, {2 * time.Second, false}, {0, false}} {
		now = now.Add(step.after)
		if err := rounds.round(t.Context()); err != nil {
			t.Fatal(err)
		}
		if exists(c.path(stray)) != step.stray || !exists(c.path(first)) || !exists(c.path(second)) || !exists(foreign) {
			t.Fatalf("after %v: the stray is there: %v, the old one: %v, the new one: %v", step.after, exists(c.path(stray)), exists(c.path(first)), exists(c.path(second)))
		}
	}
	if left, _ := filepath.Glob(filepath.Join(c.cfg.Dir, ".*"+stray+"*")); len(left) > 0 {
		t.Errorf("left %q", left)
	}
	// It was chosen for removal before State referred to it.
	if _, err := c.removeUnless(first, referredOn); err != nil || !exists(c.path(first)) {
		t.Errorf("%v, there: %v", err, exists(c.path(first)))
	}
}

// Trees without references go, those with references stay; what was put lately is spared.
func TestObjectsAreCollected(t *testing.T) {
	t.Parallel()
	dir, s := t.TempDir(), stateOf("a")
	c := newStores(t, s)["a"]
	reopen := func(o snapshotstore.Options) *snapshotstore.Store {
		store, err := snapshotstore.Open(dir, o)
		if err != nil {
			t.Fatal(err)
		}
		c.cfg.Objects = store
		return store
	}
	store := reopen(snapshotstore.Options{Grace: Grace})
	old := treetest.Put(t, store, map[string]string{"f": "of an older generation"})
	used := treetest.Put(t, store, map[string]string{"f": "used", "g": "of an older generation"})
	stray := treetest.Put(t, store, map[string]string{"f": strings.Repeat("of no use to anybody", 1000)})
	s.Specs = s.Specs.Set("a/1", specOf("a", used)).Set("a/0", specOf("a", old))
	there := func() string { return fmt.Sprint(c.has(t, old), c.has(t, used), c.has(t, stray)) }

	if err := c.newCollector().collectObjects(t.Context(), s); err != nil || there() != "true true true" {
		t.Fatal(err, there())
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	defer reopen(snapshotstore.Options{Grace: -1}).Close()
	now := time.Now()
	rounds := c.newCollector()
	rounds.now = func() time.Time { return now }
	if err := rounds.collectObjects(t.Context(), s); err != nil || there() != "true true false" {
		t.Fatal(err, there())
	}
	s.Specs = s.Specs.Delete("a/0")
	for _, step := range []struct {
		after time.Duration
		want  string
	}{{Grace - 1, "true true false"}, {1, "false true false"}} {
		now = now.Add(step.after)
		if err := rounds.collectObjects(t.Context(), s); err != nil || there() != step.want {
			t.Fatal(err, there(), step.want)
		}
	}
}

// A node that cannot be sure what is referred to collects nothing.
func TestNothingIsCollectedWithoutQuorum(t *testing.T) {
	t.Parallel()
	c := newStores(t, stateOf("a"))["a"]
	stray := treetest.Put(t, c.cfg.Objects, map[string]string{"f": "x"})
	if err := c.Unpack(t.Context(), stray); err != nil {
		t.Fatal(err)
	}
	rounds := c.newCollector()
	rounds.grace = 0
	own := c.cfg.Replica.(*replica)
	own.cutOff = true
	if err := rounds.round(t.Context()); !errors.Is(err, errNoQuorum) || !exists(c.path(stray)) {
		t.Errorf("cut off: %v, the package is there: %v", err, exists(c.path(stray)))
	}
	own.cutOff = false
	if err := rounds.round(t.Context()); err != nil || exists(c.path(stray)) {
		t.Errorf("with a quorum: %v, the package is there: %v", err, exists(c.path(stray)))
	}
}

func TestHalfRemovedPackagesAreSwept(t *testing.T) {
	t.Parallel()
	c := newStores(t, stateOf("a"))["a"]
	whole := treetest.Put(t, c.cfg.Objects, map[string]string{"a": "x"})
	if err := c.Unpack(t.Context(), whole); err != nil {
		t.Fatal(err)
	}
	id := strings.Repeat("ab", 32)
	for _, name := range []string{asidePrefix + id, "." + id + ".unfinished"} {
		d := filepath.Join(c.cfg.Dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Join(d, "sub"), 0o755), os.Chmod(d, 0o555)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(c.cfg.Dir, "."+id+".complete"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(c.cfg); err != nil {
		t.Fatal(err)
	}
	entries, err := os.ReadDir(c.cfg.Dir)
	if err != nil || len(entries) != 2 || !exists(c.path(whole)) {
		t.Errorf("%v, %v", entries, err)
	}
}
