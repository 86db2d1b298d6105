package snapshotstore

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// lending is a store as a source, which counts what it sends.
type lending struct {
	*Store
	sent atomic.Int64
}

func (*lending) String() string { return "lender" }

func (l *lending) Objects(ctx context.Context, ids []ID) (io.ReadCloser, error) {
	var frames bytes.Buffer
	err := l.SendObjects(ctx, &frames, ids)
	l.sent.Add(int64(frames.Len()))
	return io.NopCloser(&frames), err
}

var streamedKey = [32]byte{7}

func lendingStore(t *testing.T) *lending {
	s := newStore(t, Options{})
	check(t, s.UseStateKeys(streamedKey))
	return &lending{Store: s}
}

func (l *lending) snapshot(t *testing.T, dir string, over *Outline) ID {
	info, err := l.PutState(t.Context(), dir, StateOptions{Key: &streamedKey, Quiet: true, Over: over})
	check(t, err)
	return info.Root
}

func TestOutlineLendsWhatTheFilesStillHave(t *testing.T) {
	t.Parallel()
	const size = 2 << 20
	here, far := lendingStore(t), lendingStore(t)
	dir := files(t, map[string]string{"stays": noise(1, size), "away": noise(2, size)})
	outline, err := here.PutOutline(t.Context(), dir, StateOptions{Key: &streamedKey, Quiet: true})
	check(t, err)
	// It has the same chunks when it is back, but they never reached the other store.
	check(t, os.Rename(filepath.Join(dir, "away"), filepath.Join(dir, "back")))
	if err := far.Fetch(t.Context(), outline.Root, []Source{here}, FetchOptions{}); !errors.Is(err, ErrMissing) {
		t.Fatalf("a file that is gone was lent: %v", err)
	}
	outline.Close()
	root := here.snapshot(t, dir, outline)
	if stored := here.Stats().Stored; stored < size || stored > size*11/10 {
		t.Errorf("%d bytes are stored for one file of %d", stored, size)
	}
	check(t, far.Fetch(t.Context(), root, []Source{here}, FetchOptions{}))
	check(t, far.ReadThrough(t.Context(), root, nil))
}

func TestStreamingStoresNoChunks(t *testing.T) {
	t.Parallel()
	const size = (maxChunkWindowsInMemory + 2) * fetchWindowBytes
	here, far, repeated := lendingStore(t), lendingStore(t), noise(1, 1000)
	dir := files(t, map[string]string{"a": repeated, "b": noise(2, size), "c": repeated})
	root, dest := far.snapshot(t, dir, nil), filepath.Join(t.TempDir(), "restored")
	open := func(keys [32]byte, sources ...Source) Contents {
		contents, err := here.Streaming(t.Context(), root, sources, keys)
		check(t, err)
		return contents
	}
	check(t, open(streamedKey, lendingStore(t), far).ReadThrough(t.Context(), root, nil))
	if sent := far.sent.Load(); sent > size*102/100 {
		t.Errorf("%d bytes were sent for %d", sent, size)
	}
	_, err := open(streamedKey, far).RestoreState(t.Context(), root, dest, RestoreOptions{})
	check(t, err)
	if differences, err := here.VerifyState(t.Context(), root, dest, VerifyOptions{}); err != nil || len(differences) > 0 || here.Stats().Stored > size/100 {
		t.Errorf("%v, %v; %d bytes are stored", differences, err, here.Stats().Stored)
	}
	if err := open(streamedKey, lendingStore(t)).ReadThrough(t.Context(), root, nil); !errors.Is(err, ErrMissing) {
		t.Errorf("without a source that has it: %v", err)
	}
	if err := open([32]byte{8}, far).ReadThrough(t.Context(), root, nil); err == nil || !strings.Contains(err.Error(), "other data") {
		t.Errorf("with the key of another state: %v", err)
	}
}

func TestReclaimSparesWhatIsNotSettled(t *testing.T) {
	t.Parallel()
	s := lendingStore(t)
	of := func(seed uint64) string { return files(t, map[string]string{"f": noise(seed, 300_000)}) }
	kept, evicted, dropped, late := s.snapshot(t, of(1), nil), s.snapshot(t, of(2), nil), s.snapshot(t, of(3), nil), s.snapshot(t, of(4), nil)
	old, uploaded := putTree(t, s.Store, of(5)).Root, putTree(t, s.Store, of(6)).Root
	s.Settle(kept)
	s.Settle(evicted)
	s.Settle(dropped)
	_, err := s.Reclaim(t.Context(), func() (Retained, error) {
		s.Settle(late) // it reaches the catalogue after that was read
		return Retained{Trees: []ID{kept}, Outlines: []ID{evicted}, GivenUp: []ID{old}, Since: s.Now()}, nil
	})
	check(t, err)
	for root, stays := range map[ID]bool{kept: true, late: true, uploaded: true, evicted: false, dropped: false, old: false} {
		mustHave(t, s.Store, root, stays)
	}
	if _, outlined, err := s.Reach(t.Context(), evicted); !outlined {
		t.Errorf("the outline is gone: %v", err)
	}
}

func TestExportPart(t *testing.T) {
	t.Parallel()
	s, dir := lendingStore(t), files(t, map[string]string{"a": "outside", "b/c/d": "inside", "b/e": "beside"})
	check(t, os.Link(filepath.Join(dir, "a"), filepath.Join(dir, "b/c/link")))
	check(t, os.Symlink("b", filepath.Join(dir, "symlink")))
	root := s.snapshot(t, dir, nil)
	var out bytes.Buffer
	for _, absent := range []string{"z", "a/b", "symlink/e"} {
		if err := s.ExportPart(t.Context(), root, absent, &out); !errors.Is(err, tree.ErrNoPath) || out.Len() > 0 {
			t.Errorf("%s: %v, after %d bytes", absent, err, out.Len())
		}
	}
	check(t, s.ExportPart(t.Context(), root, "/b/c/", &out))
	got, entries := map[string]string{}, tar.NewReader(&out)
	for h, err := entries.Next(); err == nil; h, err = entries.Next() {
		content, _ := io.ReadAll(entries)
		got[h.Name] = string(content)
	}
	if !maps.Equal(got, map[string]string{"./": "", "b/": "", "b/c/": "", "b/c/d": "inside", "b/c/link": "outside"}) {
		t.Errorf("the archive has %q", got)
	}
}
