package snapshotstore

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Everything wrong that a source can send of a snapshot: see TestBadSources. An object that is named with another key,
// or without one, is as wrong as a flipped bit.
func TestBadSourcesOfState(t *testing.T) {
	t.Parallel()
	from := stateStore(t, Options{})
	info := putState(t, from, stateSample(t), StateOptions{})
	forge := func(ids []ID, name func(plain []byte) []byte) (io.Reader, error) {
		var b bytes.Buffer
		err := WriteFrames(&b, func(yield func(Frame, error) bool) {
			for _, id := range ids {
				plain, err := from.Get(id)
				check(t, err)
				if !yield(Frame{id, name(plain)}, nil) {
					return
				}
			}
		})
		return &b, err
	}
	for name, c := range map[string]struct {
		spoil func(ids []ID, stream []byte) (io.Reader, error)
		want  error
	}{
		"other content": {func(ids []ID, _ []byte) (io.Reader, error) {
			return forge(ids, func(plain []byte) []byte { return from.packs.codec.encode(nil, append(plain, 1), KeyedNaming) })
		}, errLying},
		"without the key": {func(ids []ID, _ []byte) (io.Reader, error) {
			return forge(ids, func(plain []byte) []byte { return from.packs.codec.encode(nil, plain, PlainNaming) })
		}, errLying},
		"flipped bit": {func(_ []ID, s []byte) (io.Reader, error) {
			s[len(s)-6] ^= 1
			return bytes.NewReader(s), nil
		}, errLying},
		"always cut":  {func(_ []ID, s []byte) (io.Reader, error) { return bytes.NewReader(s[:20]), nil }, ErrFrames},
		"refuses":     {func([]ID, []byte) (io.Reader, error) { return nil, os.ErrPermission }, os.ErrPermission},
		"silent":      {func([]ID, []byte) (io.Reader, error) { return newSilence(), nil }, ErrStalled},
		"has nothing": {func(ids []ID, _ []byte) (io.Reader, error) { return missingAll(ids) }, ErrMissing},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			badStateSource(t, from, info, c.spoil, c.want)
		})
	}
}

func missingAll(ids []ID) (io.Reader, error) {
	var b bytes.Buffer
	err := WriteFrames(&b, func(yield func(Frame, error) bool) {
		for _, id := range ids {
			if !yield(Frame{ID: id}, nil) {
				return
			}
		}
	})
	return &b, err
}

func badStateSource(t *testing.T, from *Store, info StateInfo, spoil func([]ID, []byte) (io.Reader, error), want error) {
	opts := Options{hedgeAfter: time.Millisecond}
	if errors.Is(want, ErrStalled) {
		opts.frameTimeout = 50 * time.Millisecond
	}
	to := stateStore(t, opts)
	bad := &storeSource{name: "bad", store: from, spoil: spoil}
	if err := to.Fetch(ctxb, info.Root, []Source{bad}, FetchOptions{}); !errors.Is(err, want) || !errors.Is(err, ErrMissing) {
		t.Fatalf("got %v, want %v", err, want)
	}
	to.opts.frameTimeout = frameTimeout
	check(t, to.Fetch(ctxb, info.Root, []Source{bad, &storeSource{name: "good", store: from}}, FetchOptions{}))
	mustHave(t, to, info.Root, true)
	dest := filepath.Join(outDir(t), "out")
	restore(t, to, info.Root, dest, RestoreOptions{})
	verified(t, to, info.Root, dest)
	noProblems(t, to)
}

// A cut is resumed with what is missing; the next snapshot with its difference.
func TestFetchStateIncrement(t *testing.T) {
	t.Parallel()
	from := stateStore(t, Options{})
	dir := stateSample(t)
	first := putState(t, from, dir, StateOptions{})
	to := stateStore(t, Options{hedgeAfter: time.Hour})
	calls := 0
	src := &storeSource{name: "cut", store: from}
	src.spoil = func(_ []ID, s []byte) (io.Reader, error) {
		if calls++; calls > 2 {
			return nil, os.ErrDeadlineExceeded
		}
		return bytes.NewReader(s), nil
	}
	if err := to.Fetch(ctxb, first.Root, []Source{src}, FetchOptions{}); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	}
	had := to.Stats().Objects
	src.spoil, src.asked = nil, 0
	check(t, to.Fetch(ctxb, first.Root, []Source{src, &storeSource{name: "other", store: from}}, FetchOptions{}))
	if all := from.Stats().Objects; had == 0 || src.asked > all-had {
		t.Fatalf("%d of %d were here, %d asked", had, all, src.asked)
	}
	check(t, os.WriteFile(filepath.Join(dir, "conf/new"), []byte("new"), 0o644))
	had = from.Stats().Objects
	second := putState(t, from, dir, StateOptions{})
	wrappers := 0
	src.asked, src.spoil = 0, func(ids []ID, s []byte) (io.Reader, error) {
		wrappers += countWrappers(from, ids)
		return bytes.NewReader(s), nil
	}
	check(t, to.Fetch(ctxb, second.Root, []Source{src}, FetchOptions{}))
	if added := from.Stats().Objects - had; src.asked != added || added-wrappers != 4 { // the file, two directories, the root
		t.Fatalf("asked for %d objects, %d of them wrappers; %d are new", src.asked, wrappers, added)
	}
	mustHave(t, to, second.Root, true)
}

// countWrappers counts the objects that only refer to the single part of a directory. One directory in 256 has such an object,
// because its hash is a split point. The hash covers the times of its files.
func countWrappers(s *Store, ids []ID) (n int) {
	for _, id := range ids {
		plain, _ := s.Get(id) // it has just been sent
		if o, err := tree.Decode(plain); err == nil && o.Kind == tree.Directory && len(o.Refs) == 1 {
			n++
		}
	}
	return n
}
