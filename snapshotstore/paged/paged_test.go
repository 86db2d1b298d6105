package paged

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func idOf(n int) ID { return sha256.Sum256(fmt.Append(nil, n)) }

func TestHashAgreesWithAMap(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 1))
	h := NewHash(t.TempDir(), 3*PageSize)
	want := map[Key][]uint32{}
	for position := range uint32(40_000) {
		k := KeyOf(idOf(random.IntN(20_000)))
		if had := want[k]; len(had) > 0 && random.IntN(3) == 0 {
			h.Delete(NewPair(k, had[0]))
			want[k] = had[1:]
			continue
		}
		h.Insert(NewPair(k, position))
		want[k] = append(want[k], position)
	}
	for k, positions := range want {
		if got := slices.Collect(h.Positions(k)); !slices.Equal(got, positions) {
			t.Fatalf("key %d has %v, want %v", k, got, positions)
		}
	}
	if h.Err() != nil || len(h.frames) != 3 || h.pages < 30 {
		t.Errorf("%d of %d pages are in memory: %v", len(h.frames), h.pages, h.Err())
	}
}

func TestMapKeepsItsFirstValuesInOrder(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m := NewMap(dir)
	const count = 50_000
	for n := range 2 * count {
		if isNew := m.Add(idOf(n%count), Value{uint64(n), 7}); isNew != (n < count) {
			t.Fatalf("ID %d is new: %v", n, isNew)
		}
	}
	v, has := m.Get(idOf(85))
	if err := m.Err(); err != nil || m.ID(85) != idOf(85) || !has || v != (Value{85, 7}) || m.Has(idOf(-1)) {
		t.Errorf("got %v, %v, %v", v, has, err)
	}
	if names, _ := os.ReadDir(dir); len(names) > 0 || m.records.file == nil {
		t.Errorf("it should use a file without a name, and has %v", names)
	}
}

func TestPagesStayInMemoryWhileTheDiskTakesNone(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "later")
	l := NewLog(dir, 2*PageSize)
	texts := map[int64][]byte{}
	fill := func() {
		for n := range 20 {
			text := bytes.Repeat([]byte{byte(len(texts))}, 300*n)
			texts[l.Append(text)] = text
		}
	}
	fill()
	without := len(l.file.frames)
	testkit.Check(t, os.Mkdir(dir, 0o700))
	fill()
	for offset, want := range texts {
		if got, err := l.At(offset); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("the text at %d differs: %v", offset, err)
		}
	}
	if without < 10 || len(l.file.frames) != 2 {
		t.Errorf("%d pages were in memory without a disk, and %d are with one", without, len(l.file.frames))
	}
}

func TestAPageThatTheDiskChangesIsLost(t *testing.T) {
	t.Parallel()
	l := NewLog(t.TempDir(), PageSize)
	offset := l.Append(make([]byte, 3*PageSize))
	if _, err := l.file.file.WriteAt([]byte{1}, PageSize); err != nil {
		t.Fatal(err)
	}
	if _, err := l.At(offset); !errors.Is(err, ErrLost) {
		t.Errorf("got %v", err)
	}
}
