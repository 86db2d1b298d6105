package snapshotstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// sealedSource is a store as another one asks it.
type sealedSource struct{ *Store }

func (s sealedSource) String() string { return "other" }
func (s sealedSource) Objects(ctx context.Context, ids []ID) (io.ReadCloser, error) {
	var b bytes.Buffer
	err := s.SendObjects(ctx, &b, ids)
	return io.NopCloser(&b), err
}
func (s sealedSource) Deltas(ctx context.Context, wants []Want) (io.ReadCloser, error) {
	var b bytes.Buffer
	err := s.SendDeltas(ctx, &b, wants)
	return io.NopCloser(&b), err
}

// TestEncryptedStates: what a state has is in no file of the store, and in nothing that it sends. Who has the key restores it, and gets later versions as
// differences; who has not can do nothing with it. Snapshots that were taken before there was a key stay readable.
func TestEncryptedStates(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	open := func(dir string, keys ...[32]byte) *Store {
		s, err := Open(dir, Options{Keys: [][32]byte{{1}}})
		if err == nil {
			err = s.UseStateKeys(keys...)
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		return s
	}
	key, otherKey := [32]byte{2}, [32]byte{3}
	noise := make([]byte, tree.MaxObject*3) // an object that cannot be compressed is the largest there is
	for i, x := 0, uint32(1); i < len(noise); i++ {
		x = x*1664525 + 1013904223
		noise[i] = byte(x >> 24)
	}
	const canary = "a canary that no file may have"
	dir, storeDir := t.TempDir(), t.TempDir()
	write := func(name string, content []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("noise", noise)
	write("text", []byte(canary))
	s := open(storeDir)
	put := func(key *[32]byte, known ...ID) StateInfo {
		info, err := s.PutState(ctx, dir, StateOptions{Key: key, Known: known, NoCache: true})
		if err != nil {
			t.Fatal(err)
		}
		return info
	}
	first := put(&key)
	if again := put(&key, first.Root); !again.Same || again.Stored != 0 {
		t.Errorf("unchanged, and stored again: %+v", again)
	}
	if other := put(&otherKey, first.Root); other.Same || other.Stored < uint64(len(noise)) {
		t.Errorf("another state shares objects: %+v", other)
	}
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	packs, _ := filepath.Glob(filepath.Join(storeDir, "packs", "*"))
	for _, p := range packs {
		if b, err := os.ReadFile(p); err != nil || bytes.Contains(b, []byte(canary)) || bytes.Contains(b, noise[:64]) {
			t.Errorf("%s has it in clear, or %v", p, err)
		}
	}

	stranger := open(t.TempDir(), otherKey)
	if err := stranger.Fetch(ctx, first.Root, []Source{sealedSource{s}}, FetchOptions{}); !errors.Is(err, ErrNoKey) {
		t.Errorf("without the key: %v", err)
	}
	reader := open(t.TempDir(), key)
	fetch := func(root ID, like FetchOptions) {
		t.Helper()
		if err := reader.Fetch(ctx, root, []Source{sealedSource{s}}, like); err != nil {
			t.Fatal(err)
		}
		out := filepath.Join(t.TempDir(), "out")
		if _, err := reader.RestoreState(ctx, root, out, RestoreOptions{}); err != nil {
			t.Fatal(err)
		}
		if diffs, err := reader.VerifyState(ctx, root, dir, VerifyOptions{}); err != nil || len(diffs) > 0 {
			t.Errorf("%v, %v", diffs, err)
		}
		if b, err := os.ReadFile(filepath.Join(out, "noise")); err != nil || !bytes.Equal(b, noise) {
			t.Errorf("restored %d bytes, %v", len(b), err)
		}
	}
	fetch(first.Root, FetchOptions{})
	noise = slices.Clone(noise)
	noise[1000]++
	write("noise", noise)
	second := put(&key)
	if second.Stored > uint64(len(noise))/2 {
		t.Errorf("%d bytes for one that changed", second.Stored)
	}
	var deltas bytes.Buffer
	var wants []Want
	for _, id := range s.Absent(nil) {
		wants = append(wants, Want{ID: id})
	}
	if err := s.SendDeltas(ctx, &deltas, wants); err != nil {
		t.Fatal(err)
	}
	fetch(second.Root, FetchOptions{Older: []ID{first.Root}})
	if removed, _, err := reader.Collect(ctx, []ID{second.Root}); err != nil || removed < 0 {
		t.Errorf("collected %d, %v", removed, err)
	}
	if problems, err := reader.Check(ctx); err != nil || len(problems) > 0 {
		t.Errorf("%v, %v", problems, err)
	}

	plain := put(nil)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	again := open(storeDir) // its keys come later
	if _, err := again.Get(first.Root); !errors.Is(err, ErrNoKey) {
		t.Errorf("read without the key: %v", err)
	}
	if whole, err := again.HasTree(ctx, plain.Root); err != nil || !whole {
		t.Errorf("the one that is not encrypted: %v, %v", whole, err)
	}
	if err := again.UseStateKeys(key, otherKey); err != nil {
		t.Fatal(err)
	}
	if whole, err := again.HasTree(ctx, second.Root); err != nil || !whole {
		t.Errorf("with the key: %v, %v", whole, err)
	}
}

func TestDiffAcrossKeys(t *testing.T) {
	t.Parallel()
	s, err := Open(t.TempDir(), Options{})
	check(t, err)
	t.Cleanup(func() { _ = s.Close() })
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "same"), bytes.Repeat([]byte("row"), tree.MaxObject), 0o600))
	put := func(version byte) ID {
		check(t, os.WriteFile(filepath.Join(dir, "changed"), []byte{version}, 0o600))
		info, err := s.PutState(t.Context(), dir, StateOptions{Key: &[32]byte{version}, Quiet: true})
		check(t, err)
		return info.Root
	}
	var changed []string
	check(t, s.DiffState(t.Context(), put(1), put(2), func(c Change) error {
		changed = append(changed, c.Path)
		return nil
	}))
	if !slices.Equal(changed, []string{"changed"}) {
		t.Errorf("changed: %v", changed)
	}
}
