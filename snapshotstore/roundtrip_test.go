package snapshotstore

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// treeGen draws the content of a small directory, for files().
func treeGen() *rapid.Generator[map[string]string] {
	name := rapid.StringMatching(`[a-c]{1,2}|\.x|é`)
	data := rapid.Custom(func(t *rapid.T) string {
		switch rapid.IntRange(0, 4).Draw(t, "kind") {
		case 0:
			return ""
		case 1:
			return "#!" + rapid.String().Draw(t, "script")
		case 2:
			return "->" + rapid.StringMatching(`[a-c]{1,3}(/[a-c])?`).Draw(t, "target")
		case 3:
			return noise(rapid.Uint64Range(0, 9).Draw(t, "seed"), rapid.IntRange(0, 400_000).Draw(t, "size"))
		}
		return strings.Repeat(rapid.String().Draw(t, "text"), rapid.IntRange(1, 50).Draw(t, "times"))
	})
	return rapid.Custom(func(t *rapid.T) map[string]string {
		out := map[string]string{}
		for range rapid.IntRange(0, 12).Draw(t, "entries") {
			depth := rapid.IntRange(1, 4).Draw(t, "depth")
			var parts []string
			for d := range depth {
				p := name.Draw(t, "name")
				if d < depth-1 {
					p += "-d" // never both a file and a directory
				}
				parts = append(parts, p)
			}
			out[strings.Join(parts, "/")] = data.Draw(t, "data")
		}
		return out
	})
}

func TestRoundTripProperty(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{packTarget: 1 << 20})
	n := 0
	rapid.Check(t, func(rt *rapid.T) {
		dir := files(t, treeGen().Draw(rt, "tree"))
		info := putTree(t, s, dir)
		n++
		dest := filepath.Join(outDir(t), fmt.Sprint(n), "out")
		check(t, s.Materialise(context.Background(), info.Root, dest))
		if got, want := describe(t, dest), describe(t, dir); got != want {
			rt.Fatalf("got\n%s\nwant\n%s", got, want)
		}
		sameTree(t, dest, info)
		check(t, s.RemoveTree(dest))
	})
	noProblems(t, s)
}

func TestLargeFilesAndDirectoriesAreSplit(t *testing.T) {
	t.Parallel()
	content := map[string]string{"big": noise(3, 4<<20)}
	for i := range 1500 {
		content[fmt.Sprintf("many/%05d-with-a-longer-name", i)] = ""
	}
	dir := files(t, content)
	s := newStore(t, Options{})
	info := putTree(t, s, dir)
	top, err := s.trees.Object(tree.AnyRoot(info.Root))
	check(t, err)
	if top.Entries[0].Level == 0 {
		t.Fatal("the chunks of a large file are not in lists")
	}
	many, err := s.trees.Object(top.Entries[1].Children(tree.Package)[0])
	check(t, err)
	if many.Level == 0 {
		t.Fatal("a large directory is in one object")
	}
	dest := filepath.Join(outDir(t), "out")
	check(t, s.Materialise(context.Background(), info.Root, dest))
	if describe(t, dest) != describe(t, dir) {
		t.Fatal("not the same")
	}

	// One more file in the middle costs little more than itself.
	before := s.Stats()
	check(t, os.WriteFile(filepath.Join(dir, "many/00750-x"), nil, 0o644))
	putTree(t, s, dir)
	if d := s.Stats().Objects - before.Objects; d > 4 {
		t.Fatalf("%d new objects", d)
	}
}

func TestSameContentIsStoredOnce(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	blob := noise(4, 3<<20)
	putTree(t, s, files(t, map[string]string{"a": blob}))
	one := s.Stats().Stored
	putTree(t, s, files(t, map[string]string{"a": blob, "b": blob, "c": "more" + blob}))
	if two := s.Stats().Stored; two > one+one/4 {
		t.Fatalf("%d bytes, after %d for one copy", two, one)
	}
	before := s.Stats()
	for _, id := range storedIDs(s) {
		raw, err := s.GetRaw(id)
		check(t, err)
		check(t, s.PutRaw(id, raw))
	}
	if s.Stats() != before {
		t.Fatalf("%+v, after %+v", s.Stats(), before)
	}
}
