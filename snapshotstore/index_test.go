package snapshotstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/paged"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

func TestIndexAgreesWithAMap(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 1))
	x := newIndex(t.TempDir(), 2*paged.PageSize)
	want := map[ID]loc{}
	someID := func() ID { return tree.PlainName(fmt.Append(nil, random.IntN(3000))) }
	for step := range uint32(30_000) {
		id, isLoading := someID(), step < 5000
		was, had := want[id]
		now := loc{pack: step / 250, offset: step, length: 1 + step%7, touched: step / 250}
		switch choice := random.IntN(3); {
		case isLoading:
			x.load(indexed{id, now})
			want[id] = now
		case step == 5000:
			x.endLoad()
		case choice == 0:
			x.set(indexed{id, now})
			now.touched = max(now.touched, was.touched)
			want[id] = now
		case choice == 1:
			x.remove(id)
			delete(want, id)
		case x.touch(id, step) != had:
			t.Fatalf("step %d: the index has the object: %v", step, !had)
		case had:
			was.touched = step
			want[id] = was
		}
	}
	listed, bytes := 0, int64(0)
	for pack := range uint32(120) {
		for _, o := range x.inPack(pack) {
			found, _ := x.lookup(o.id)
			expected := want[o.id]
			expected.slot = o.slot
			if o.loc != expected || found != expected {
				t.Fatalf("listed %+v, found %+v, want %+v", o.loc, found, expected)
			}
			listed++
			bytes += int64(o.length)
		}
	}
	if objects, stored := x.totals(); listed != len(want) || objects != listed || stored != bytes || x.err() != nil {
		t.Errorf("it lists %d objects and counts %d, want %d: %v", listed, objects, len(want), x.err())
	}
	if len(x.packOf) > 150 {
		t.Errorf("%d pages: those of empty packs are not used again", len(x.packOf))
	}
}

// What the index does not find looks dead, so a store whose index is lost must not delete anything.
func TestALostIndexLosesNoObject(t *testing.T) {
	t.Parallel()
	s := stateStore(t, Options{Grace: -1})
	root := putChunks(t, s, 2000)
	open, err := filepath.Glob("/proc/self/fd/*")
	check(t, err)
	for _, fd := range open {
		if to, _ := os.Readlink(fd); strings.HasPrefix(to, s.dir+"/.table-") {
			check(t, os.Truncate(fd, 0))
		}
	}
	_, _, collecting := s.Collect(ctxb, []ID{root})
	_, checking := s.Check(ctxb)
	_, looking := s.HasTree(ctxb, root)
	for _, err := range []error{collecting, checking, looking} {
		if !errors.Is(err, paged.ErrLost) {
			t.Errorf("got %v", err)
		}
	}
	check(t, s.Close())
	if whole, err := openStore(t, s.dir, s.opts).HasTree(ctxb, root); !whole {
		t.Errorf("after a restart the tree is not whole: %v", err)
	}
}

// putChunks stores a snapshot with so many tiny chunks, 16 to a file.
func putChunks(t testing.TB, s *Store, count int) ID {
	t.Helper()
	d, err := s.NewDraft(nil)
	check(t, err)
	defer d.Close()
	dir := d.objects.Dir()
	for first := 0; first < count; first += 16 {
		file := tree.Entry{Kind: tree.File, Name: fmt.Sprintf("%010d", first), Size: 16 * 8}
		for n := range 16 {
			id, err := d.objects.Emit(binary.LittleEndian.AppendUint64(nil, uint64(first+n)))
			check(t, err)
			file.Refs = append(file.Refs, tree.Ref{ID: id, Bytes: 8})
		}
		check(t, dir.Add(&file, ID{}))
	}
	top, content, err := dir.Finish()
	check(t, err)
	root, err := d.objects.Emit(d.objects.Root(&tree.Entry{Kind: tree.Dir, Dir: top}, content).Append(nil))
	check(t, err)
	check(t, s.Flush())
	return root
}

// BenchmarkManyObjects has packs of 500 objects, as those of large files are. ISONOMIA_BENCH_OBJECTS sets the number of objects.
func BenchmarkManyObjects(b *testing.B) {
	count, err := strconv.Atoi(os.Getenv("ISONOMIA_BENCH_OBJECTS"))
	if err != nil {
		count = 300_000
	}
	s := stateStore(b, Options{Grace: -1, PackSize: 500 * 57})
	var root ID
	step := func(name string, work func()) {
		began := time.Now()
		work()
		b.ReportMetric(time.Since(began).Seconds(), name+"-s")
	}
	for b.Loop() {
		step("put", func() { root = putChunks(b, s, count) })
		check(b, s.Close())
		step("open", func() { s = openStore(b, s.dir, s.opts) })
		step("walk", func() { _, err = s.HasTree(ctxb, root) })
		check(b, err)
		step("collect", func() { _, _, err = s.Collect(ctxb, []ID{root}) })
		check(b, err)
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	b.ReportMetric(float64(memory.Sys)/1e6, "peak-MB")
	if s.Stats().Objects < count {
		b.Errorf("%d objects are left", s.Stats().Objects)
	}
}
