package snapshotstore

import (
	"bytes"
	"errors"
	"io"
	"strconv"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

func TestFetchAsksFewSources(t *testing.T) {
	t.Parallel()
	full, empty := newStore(t, Options{}), newStore(t, Options{})
	content := map[string]string{}
	for i := range 3 * fetchBatch {
		content["f"+strconv.Itoa(i)] = noise(uint64(i), 5000)
	}
	root := putTree(t, full, files(t, content)).Root
	for _, holder := range []int{0, 10} {
		var sources []Source
		for i := range 20 {
			sources = append(sources, &storeSource{name: strconv.Itoa(i), store: empty})
		}
		sources[holder] = &storeSource{name: "holder", store: full}
		check(t, newStore(t, Options{hedgeAfter: time.Hour}).Fetch(t.Context(), root, sources, FetchOptions{}))
		for _, s := range sources[max(holder+1, fetchWidth):] {
			if s.(*storeSource).asked > 0 {
				t.Errorf("source %s was asked, though source %d has everything", s, holder)
			}
		}
	}
}

func TestFetchPassesSilentSources(t *testing.T) {
	t.Parallel()
	full := newStore(t, Options{})
	root := putTree(t, full, sample(t)).Root
	var sources []Source
	for range fetchWidth + 1 {
		sources = append(sources, &storeSource{name: "silent", store: full, spoil: func([]ID, []byte) (io.Reader, error) { return newSilence(), nil }})
	}
	to := newStore(t, Options{hedgeAfter: time.Millisecond, frameTimeout: time.Hour})
	check(t, to.Fetch(t.Context(), root, append(sources, &storeSource{name: "good", store: full}), FetchOptions{}))
	mustHave(t, to, root, true)
}

func TestPatientFetchWaitsAndAsksOnce(t *testing.T) {
	t.Parallel()
	full := newStore(t, Options{})
	root := putTree(t, full, sample(t)).Root
	slow := func(_ []ID, stream []byte) (io.Reader, error) {
		time.Sleep(20 * time.Millisecond)
		return bytes.NewReader(stream), nil
	}
	a, b := &storeSource{name: "a", store: full, spoil: slow}, &storeSource{name: "b", store: full, spoil: slow}
	to := newStore(t, Options{hedgeAfter: time.Millisecond, frameTimeout: time.Millisecond})
	check(t, to.Fetch(t.Context(), root, []Source{a, b}, FetchOptions{Patient: true}))
	if a.asked+b.asked != full.Stats().Objects {
		t.Errorf("asked for %d + %d of %d objects", a.asked, b.asked, full.Stats().Objects)
	}
}

func TestAuthenticatedFetchNeverYieldsWrongBytes(t *testing.T) {
	t.Parallel()
	full, content := newStore(t, Options{}), noise(1, 5000)
	root := putTree(t, full, files(t, map[string]string{"f": content})).Root
	for _, bad := range []ID{root, tree.PlainName([]byte(content))} {
		src := &storeSource{name: "remote", store: full, spoil: func(ids []ID, stream []byte) (io.Reader, error) {
			if ids[0] == bad {
				stream[len(stream)-6] ^= 1
			}
			return bytes.NewReader(stream), nil
		}}
		to := newStore(t, Options{})
		err := to.Fetch(t.Context(), root, []Source{src}, FetchOptions{Authenticated: true})
		if bad != root {
			check(t, err)
			_, err = to.Get(bad)
		}
		if _, ok := errors.AsType[*CorruptError](err); !ok {
			t.Errorf("got %v", err)
		}
	}
}
