package snapshotstore

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Any sequence of snapshots, packages, collections, transfers and restarts leaves every tree that was to be kept, of
// both kinds.
//
//soak:random
func TestStateOperationsProperty(t *testing.T) {
	t.Parallel()
	first := testkit.Seed(t)
	for round := range 6 {
		seed := first + uint64(round)
		rnd := rand.New(rand.NewPCG(seed, 3))
		path := filepath.Join(t.TempDir(), "store")
		opts := stateOptions(Options{Grace: -1, packTarget: 200_000})
		s := openStore(t, path, opts)
		other := stateStore(t, Options{})
		dir := t.TempDir()
		var keep []ID
		for step := range 40 {
			when := fmt.Sprintf("seed %d step %d", seed, step)
			switch rnd.IntN(6) {
			case 0, 1:
				mutate(t, dir, rnd)
				keep = append(keep, putState(t, s, dir, StateOptions{Known: keep}).Root)
			case 2:
				keep = append(keep, putTree(t, s, files(t, map[string]string{"a": noise(uint64(rnd.IntN(9)), 90_000)})).Root)
			case 3:
				for len(keep) > 0 && rnd.IntN(3) > 0 {
					i := rnd.IntN(len(keep))
					keep = slices.Delete(keep, i, i+1)
				}
				_, _, err := s.Collect(ctxb, keep)
				check(t, err)
			case 4:
				if len(keep) > 0 {
					root := keep[rnd.IntN(len(keep))]
					check(t, other.Fetch(ctxb, root, []Source{&storeSource{name: "s", store: s}}, FetchOptions{}))
					mustHave(t, other, root, true)
				}
			case 5:
				check(t, s.Close())
				s = openStore(t, path, opts)
			}
			for _, root := range keep {
				if has, err := s.HasTree(ctxb, root); !has || err != nil {
					t.Fatalf("%s: lost %s: %v", when, root, err)
				}
			}
		}
		noProblems(t, s)
		noProblems(t, other)
	}
}

// A store that lacks the key can not see what a snapshot leads to: it must not collect.
func TestCollectNeedsTheKey(t *testing.T) {
	t.Parallel()
	s := stateStore(t, Options{Grace: -1})
	info := putState(t, s, stateSample(t), StateOptions{})
	s.UseKeys()
	if _, _, err := s.Collect(ctxb, []ID{info.Root}); err == nil {
		t.Fatal("collected blindly")
	}
	s.UseKeys(testKey)
	mustHave(t, s, info.Root, true)
}

// hostileState stores a hand-made snapshot of one directory.
func hostileState(t *testing.T, s *Store, entries ...tree.Entry) ID {
	t.Helper()
	var totals Totals
	for i := range entries {
		more := entries[i].Totals()
		totals = Totals{Entries: totals.Entries + more.Entries, Files: totals.Files + more.Files, Bytes: totals.Bytes + more.Bytes}
	}
	id := putObject(t, s, &tree.Object{Kind: tree.Directory, Version: tree.Snapshot, Entries: entries})
	return putObject(t, s, &tree.Object{Version: tree.Snapshot, Root: &tree.SnapshotRoot{Mode: 0o755, Dir: tree.Ref{ID: id, Totals: totals}}})
}

func TestHostileSnapshots(t *testing.T) {
	t.Parallel()
	s := stateStore(t, Options{StateLimits: Limits{Entries: 1000}})
	chunk, err := s.Put(KeyedNaming, []byte("chunk"))
	check(t, err)
	file := func(name string, size uint64, id ID) tree.Entry {
		return tree.Entry{Kind: tree.File, Mode: 0o644, Name: name, Size: size, Refs: []tree.Ref{refTo(id, Totals{Bytes: size})}}
	}
	link := func(name, to string) tree.Entry { return tree.Entry{Kind: tree.HardLink, Name: name, Target: to} }
	empty := hostileState(t, s)
	for name, root := range map[string]ID{
		"slash":                hostileState(t, s, file("a/b", 5, chunk)),
		"dot dot":              hostileState(t, s, file("..", 5, chunk)),
		"unsorted":             hostileState(t, s, file("b", 5, chunk), file("a", 5, chunk)),
		"link out":             hostileState(t, s, link("l", "../../etc/passwd")),
		"absolute link":        hostileState(t, s, link("l", "/etc/passwd")),
		"link to nothing":      hostileState(t, s, link("l", "none")),
		"link through symlink": hostileState(t, s, tree.Entry{Kind: tree.Symlink, Mode: 0o777, Name: "a", Target: "/etc"}, link("l", "a/hostname")),
		"link to a symlink":    hostileState(t, s, tree.Entry{Kind: tree.Symlink, Mode: 0o777, Name: "a", Target: "/etc/passwd"}, link("l", "a")),
		"device":               hostileState(t, s, tree.Entry{Kind: 'b', Mode: 0o644, Name: "d"}),
		"mode":                 hostileState(t, s, tree.Entry{Kind: tree.Fifo, Mode: 0o100644, Name: "d"}),
		"trusted attribute":    hostileState(t, s, tree.Entry{Kind: tree.File, Mode: 0o644, Name: "d", Meta: tree.Meta{Xattrs: []tree.Xattr{{Name: "trusted.x", Value: "y"}}}}),
		"chunk length":         hostileState(t, s, file("a", 6, chunk)),
		"hole of no size":      hostileState(t, s, tree.Entry{Kind: tree.File, Mode: 0o644, Name: "a", Refs: []tree.Ref{{}}}),
		"dir is a root":        hostileState(t, s, tree.Entry{Kind: tree.Dir, Mode: 0o755, Name: "a", Dir: tree.Ref{ID: empty}}),
		"dir of a package":     hostileState(t, s, tree.Entry{Kind: tree.Dir, Mode: 0o755, Name: "a", Dir: tree.Ref{ID: hostile(t, s)}}),
		"chunk as root":        chunk,
		"package as root":      hostile(t, s),
	} {
		parent := outDir(t)
		dest := filepath.Join(parent, "out")
		if _, err := s.RestoreState(ctxb, root, dest, RestoreOptions{}); err == nil {
			t.Errorf("%s: taken", name)
		}
		if left := siblings(t, dest); len(left) > 0 {
			t.Errorf("%s: left %v", name, left)
		}
	}
	// A file of holes only is as large as it says, and costs nothing.
	root := hostileState(t, s, tree.Entry{Kind: tree.File, Mode: 0o644, Name: "a", Size: 1 << 40, Refs: []tree.Ref{{Totals: Totals{Bytes: 1 << 40}}}})
	dest := filepath.Join(outDir(t), "out")
	restore(t, s, root, dest, RestoreOptions{})
	verified(t, s, root, dest)
}

func TestSharedDataIsNotFreedByDeletingOneSnapshot(t *testing.T) {
	t.Parallel()
	const size = 100_000
	s, shared := stateStore(t, Options{}), noise(1, size)
	put := func(content map[string]string) []ID {
		return []ID{putState(t, s, files(t, content), StateOptions{}).Root}
	}
	kept, larger, zeros := put(map[string]string{"a": shared}), put(map[string]string{"a": shared, "b": noise(2, size)}), put(map[string]string{"a": string(make([]byte, size))})
	got, err := s.BytesBeyond(ctxb, kept, [][]ID{kept, larger, zeros})
	check(t, err)
	if got[0] != 0 || got[1] < size/2 || got[1] > size*11/10 || got[2] > size/10 {
		t.Errorf("the same, a larger and a compressible snapshot take %v bytes", got)
	}
}
