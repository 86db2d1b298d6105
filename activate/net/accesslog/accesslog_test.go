package accesslog

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func read(t *testing.T, dir string, q Query) (ids string, end Cursor) {
	t.Helper()
	entries, end, err := Read(dir, q)
	testkit.Check(t, err)
	for _, e := range entries {
		ids += e.ID
	}
	return ids, end
}

func TestQueries(t *testing.T) {
	dir, now := filepath.Join(t.TempDir(), "new"), time.Now()
	w := NewWriter(dir, slog.Default())
	w.Add(Entry{ID: "a", System: "shop", Host: "x.shop.test", Site: "*.shop.test", Status: 200, Wait: 2 * time.Second})
	w.Add(Entry{ID: "b", System: "blog", Path: "/shop\n\xff", Service: "web", Status: 502, Time: now})
	w.Flush()
	_, middle := read(t, dir, Query{})
	os.Truncate(segmentPath(dir, 1), 1000) // as after a crash
	w.Add(Entry{ID: "c", System: "shop", Status: 404, Wait: time.Second, Duration: time.Hour})
	w.Flush()
	os.Truncate(segmentPath(dir, 1), segmentSize)
	w.Add(Entry{ID: "d"})
	w.Flush()
	_, end := read(t, dir, Query{})
	for q, want := range map[Query]string{
		{}: "abcd", {Limit: 3}: "bcd", {System: "shop"}: "ac", {Host: "*.shop.test"}: "a", {Host: "x.shop.test"}: "a", {Service: "web"}: "b",
		{MinStatus: 400}: "bc", {Since: now}: "b", {After: middle}: "cd", {After: end}: "", {SlowerThan: time.Second, Limit: 1}: "a",
	} {
		if got, next := read(t, dir, q); got != want || next != end {
			t.Errorf("%+v: got %q up to %d, want %q up to %d", q, got, next, want, end)
		}
	}
}

func TestTwoWritersShareABoundedLog(t *testing.T) {
	dir := t.TempDir()
	for n := 1; n <= keptSegments; n++ {
		os.WriteFile(segmentPath(dir, n), nil, 0o600)
	}
	os.Truncate(segmentPath(dir, keptSegments), segmentSize-10_000)
	var writers sync.WaitGroup
	for id := range 2 {
		writers.Go(func() {
			w := NewWriter(dir, slog.Default())
			for range 100 {
				w.Add(Entry{ID: fmt.Sprint(id), Path: strings.Repeat("x", 64<<10)})
				w.Flush()
			}
		})
	}
	writers.Wait()
	if ids, _ := read(t, dir, Query{}); strings.Count(ids, "0") != 100 || strings.Count(ids, "1") != 100 {
		t.Errorf("entries: %s", ids)
	}
	if numbers, _ := listSegments(dir); len(numbers) != keptSegments || numbers[0] != 2 {
		t.Errorf("segments: %v", numbers)
	}
}

func TestBadDiskLosesOnlyEntries(t *testing.T) {
	w := NewWriter(filepath.Join(os.DevNull, "log"), slog.New(slog.DiscardHandler))
	w.flushing.Lock() // a write hangs
	for range maxPendingEntries + 3 {
		w.Add(Entry{})
	}
	whileSlow := w.Dropped()
	w.flushing.Unlock()
	if w.Flush(); whileSlow != 3 || w.Dropped() != maxPendingEntries+3 {
		t.Errorf("dropped %d while the disk hung, and %d after it failed", whileSlow, w.Dropped())
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte("{\"system\":\"shop\"}\n\n{\"path\":\"shop\"}\n{\"sys"), int64(1<<cursorOffsetBits+3))
	f.Fuzz(func(t *testing.T, data []byte, after int64) {
		dir := t.TempDir()
		os.WriteFile(segmentPath(dir, 1), data, 0o600)
		entries, end, err := Read(dir, Query{System: "shop", After: Cursor(after), Limit: 1})
		if err != nil || end < Cursor(after) || len(entries) > 1 || len(entries) == 1 && entries[0].System != "shop" {
			t.Fatalf("got %v up to %d, %v", entries, end, err)
		}
	})
}
