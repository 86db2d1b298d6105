package tree

import (
	"fmt"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

var check = testkit.Check

// The IDs of these objects are part of the format and must never change.
const (
	goldenLists       = "2c77e5c0ffc5af24b77230810b4041e9f90e67106eff050f7975d92e8d0826dd"
	goldenDirectories = "5a8ae31cc3d30e5d51e0d9eb66f2597fbbd6af116d0b1930610ad501d45a8f91"
)

// Lists of many chunks, and directories of many names, have several levels.
func TestGoldenLevels(t *testing.T) {
	t.Parallel()
	w := NewPackage(1, func(plain []byte) (ID, error) { return PlainName(plain), nil })
	lists, dir := w.File(), w.Dir()
	defer lists.Close()
	for i := range 120_000 {
		name := fmt.Sprintf("%06d", i)
		check(t, lists.refs.add(0, Ref{PlainName([]byte(name)), Totals{Bytes: uint64(1 + i%MaxChunk)}}))
		check(t, dir.Add(&Entry{Kind: File, Mode: ModeFile, Name: name}, ID{}))
	}
	e := &Entry{Kind: File, Mode: ModeFile, Name: "f"}
	check(t, lists.Finish(e))
	top, _, err := dir.Finish()
	check(t, err)
	if got := PlainName(AppendEntry(nil, Package, e)); got.String() != goldenLists || e.Level != 2 {
		t.Errorf("a file of level %d: %s, want %s", e.Level, got, goldenLists)
	}
	if top.ID.String() != goldenDirectories {
		t.Errorf("a directory: %s, want %s", top.ID, goldenDirectories)
	}
}

// An empty directory is one object, whatever the key makes of its name, and can be read. Earlier releases made it the only part of another one where the
// name began with eight zero bits; those are read, too.
func TestEmptyDirectory(t *testing.T) {
	t.Parallel()
	for seed := range 1000 {
		objects, key := map[ID][]byte{}, NewKey([32]byte{byte(seed), byte(seed >> 8)})
		emit := func(plain []byte) (ID, error) {
			id := key.Name(plain)
			objects[id] = append([]byte(nil), plain...)
			return id, nil
		}
		r := Reader{Get: func(id ID, _ *Scratch) ([]byte, error) { return objects[id], nil }}
		dir, _, err := NewSnapshot(1, key, emit).Dir().Finish()
		check(t, err)
		if len(objects) != 1 {
			t.Fatalf("key %d: an empty directory has %d objects", seed, len(objects))
		}
		older, err := emit((&Object{Kind: Directory, Version: Snapshot, Level: 1, Refs: []Ref{dir}}).Append(nil))
		check(t, err)
		for _, id := range []ID{dir.ID, older} {
			for e, err := range r.Entries(t.Context(), &Entry{Kind: Dir, Dir: Ref{ID: id}}, Snapshot) {
				t.Fatalf("key %d: %v %v", seed, e, err)
			}
		}
	}
}

func FuzzDecode(f *testing.F) {
	emit := func(plain []byte) (ID, error) {
		f.Add(append([]byte(nil), plain...))
		return PlainName(plain), nil
	}
	content := []Ref{{ID{1}, Totals{Bytes: 7}}}
	below := Ref{ID{2}, Totals{3, 2, 1}}
	d := NewPackage(1, emit).Dir()
	for i := range 600 {
		check(f, d.Add(&Entry{Kind: File, Mode: ModeExec, Name: fmt.Sprintf("f%03d", i), Size: 7, Refs: content}, ID{}))
	}
	check(f, d.Add(&Entry{Kind: Symlink, Mode: ModeSymlink, Name: "l", Target: "../x"}, ID{}))
	check(f, d.Add(&Entry{Kind: Dir, Mode: ModeDir, Name: "m", Dir: below}, ID{}))
	_, _, err := d.Finish()
	check(f, err)
	f.Add((&Object{Kind: List, Version: Package, Level: 1, Refs: content}).Append(nil))

	s := NewSnapshot(1, NewKey([32]byte{1}), emit)
	d = s.Dir()
	for _, e := range []Entry{
		{Kind: File, Mode: 0o4755, Name: "a", Size: 1 << 20, Refs: []Ref{{Totals: Totals{Bytes: 1 << 20}}}, Meta: Meta{1, 2, Time{-3, 4}, []Xattr{{"user.x", "y"}}}},
		{Kind: HardLink, Name: "b", Target: "d/a"}, {Kind: Fifo, Mode: 0o600, Name: "c"},
		{Kind: Symlink, Mode: 0o777, Name: "d", Target: "/x"}, {Kind: Dir, Mode: 0o1777, Name: "e", Dir: below},
	} {
		check(f, d.Add(&e, ID{}))
	}
	_, content2, err := d.Finish()
	check(f, err)
	f.Add(s.Root(&Entry{Kind: Dir, Mode: 0o700, Dir: below}, content2).Append(nil))
	f.Fuzz(func(t *testing.T, plain []byte) {
		o, err := Decode(plain)
		if err != nil {
			return
		}
		if again := o.Append(nil); string(again) != string(plain) {
			t.Fatalf("not canonical: %x was read as %x", plain, again)
		}
		o.Children()
	})
}
