package repository

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

func TestUploadFromAnotherNode(t *testing.T) {
	t.Parallel()
	s, from, uploader := newSite(t), &holder{store: newStore(t)}, newStore(t)
	files := map[string][]byte{"big": noise(1, 6<<20), "d/same": noise(1, 1<<20), "d/empty": nil, "hole": make([]byte, 1<<20)}
	for i := range 200 {
		files[fmt.Sprintf("%d/%d", i%7, i)] = noise(i+2, 10*i)
	}
	root := putState(t, from.store, files)
	var last Progress
	must(saveTree(t.Context(), s.r, UploadOptions{Store: uploader, Progress: func(p Progress) {
		if p.Done < last.Done || p.Done > p.Total {
			t.Errorf("%+v after %+v", p, last)
		}
		last = p
	}}, root, from))
	if size := int64(must(from.store.Info(root)).Bytes); last.Done != size || last.Total != size || last.Uploaded < 6<<20 || last.Uploaded > 7<<20 {
		t.Errorf("%+v for %d bytes", last, size)
	}
	if n := uploader.Stats().Objects; n != 0 {
		t.Errorf("the uploader keeps %d objects", n)
	}
	if requests, _ := s.cost(func() { check(t, fetch(t, s.reader(), root)) }); requests > 50 {
		t.Errorf("%d requests for %d objects", requests, from.store.Stats().Objects)
	}

	s.r = s.open(s)
	if _, uploaded := s.cost(func() { s.saveTree(nil, root) }); uploaded > 10_000 {
		t.Errorf("an unchanged tree without a holder uploads %d bytes", uploaded)
	}
	files["big"][3<<20]++
	root = putState(t, from.store, files)
	from.sent.Store(0)
	if _, uploaded := s.cost(func() { s.saveTree(uploader, root, from) }); max(uploaded, from.sent.Load()) > 400_000 {
		t.Errorf("one changed byte: %d bytes sent, %d uploaded", from.sent.Load(), uploaded)
	}
	check(t, fetch(t, s.reader(), root))
}

func TestBadSources(t *testing.T) {
	t.Parallel()
	full, uploader := newStore(t), newStore(t)
	root := putState(t, full, map[string][]byte{"f": noise(1, 100_000)})
	for want, bad := range map[string]*holder{
		"is damaged":       {store: full, spoil: func(b []byte) []byte { b[len(b)-9] ^= 1; return b }},
		"not requested":    {store: full, spoil: func(b []byte) []byte { b[9] ^= 1; return b }},
		"cut after":        {store: full, spoil: func(b []byte) []byte { return b[:20] }},
		"not in the store": {store: uploader},
	} {
		s := newSite(t)
		u := must(s.r.Begin(t.Context(), UploadOptions{Store: uploader}))
		items := []Item{{Scope: testScope, Roots: []tree.ID{root}}}
		wantError(t, u.Add(t.Context(), testScope, root, []snapshotstore.Source{bad}), snapshotstore.ErrMissing, want)
		_, err := u.Commit(t.Context(), items)
		wantError(t, err, nil, "was not uploaded")
		check(t, u.Add(t.Context(), testScope, root, []snapshotstore.Source{bad, &holder{store: full}}))
		must(u.Commit(t.Context(), items))
		u.Close()
		check(t, fetch(t, s.reader(), root))
	}
}

func TestFileWithTheBytesOfADirectory(t *testing.T) {
	t.Parallel()
	s, store := newSite(t), newStore(t)
	dir := must(store.PutTree(t.Context(), writeFiles(t, map[string][]byte{"f": noise(1, 100)}))).Root
	first := s.saveTree(store, must(store.PutTree(t.Context(), writeFiles(t, map[string][]byte{"copy": must(store.Get(dir))}))).Root)
	s.saveTree(store, dir)
	s.pruneDaily(3, first)
	check(t, fetch(t, s.reader(), dir))
}

func TestUploadResumes(t *testing.T) {
	t.Parallel()
	s, store := newSite(t), newStore(t)
	s.save(nil)
	s.pass(time.Hour)
	root := putState(t, store, map[string][]byte{"f": noise(1, 3<<20)})
	var puts atomic.Int64
	_, err := saveTree(t.Context(), s.open(hooked{s, func(verb, _ string) error {
		if verb == "put" && puts.Add(1) > 2 {
			return remote.ErrFull
		}
		return nil
	}}), UploadOptions{Store: store}, root)
	wantError(t, err, remote.ErrFull, "")
	s.pruneDaily(3)
	s.saveTree(store, root)
	if uploaded := s.uploaded.Load(); uploaded > 3<<20+300_000 {
		t.Errorf("both tries uploaded %d bytes", uploaded)
	}
	check(t, fetch(t, s.reader(), root))
}

func TestPacksFollowTheUplink(t *testing.T) {
	t.Parallel()
	for took, want := range map[time.Duration]int64{0: maxPackBytes, time.Second: maxPackBytes, 5 * time.Second: 2 << 20, time.Hour: minPackBytes} {
		if got := nextPackSize(1<<20, took); got != want {
			t.Errorf("1 MiB in %v: %d, want %d", took, got, want)
		}
	}
}

// appending stores more than it is given, as a provider does that takes a checksum trailer for data.
type appending struct{ remote.Store }

func (a appending) Put(ctx context.Context, name string, data []byte) error {
	return a.Store.Put(ctx, name, append(bytes.Clone(data), "trailer"...))
}

func TestNoBackupOnARemoteThatChangesData(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	_, err := saveValues(t.Context(), s.open(appending{s}), noise(1, 100))
	wantError(t, err, nil, packsDir)
	_, _, err = s.r.Newest(t.Context())
	wantError(t, err, ErrEmpty, "")
}

func TestValues(t *testing.T) {
	t.Parallel()
	s, value := newSite(t), noise(1, 2<<20)
	s.verify(s.save(nil, []byte{0}, make([]byte, 3<<20), value))
	for i := range 5 {
		value = slices.Insert(value, i*400_000, 'x')
	}
	if _, uploaded := s.cost(func() { s.verify(s.save(value)) }); uploaded > 70_000 {
		t.Errorf("five insertions upload %d bytes", uploaded)
	}
}

//soak:store
func TestFrequentBackupsStayCheap(t *testing.T) {
	t.Parallel()
	days, perDay := soak.Pick(4, 4, 2), soak.Pick(25, 40, 288)
	for _, lock := range []time.Duration{0, 3 * day} {
		s := newLockedSite(t, lock)
		var last BackupRef
		var dearest, largest, opening int64
		for range days {
			for range perDay {
				s.pass(day / time.Duration(perDay))
				requests, uploaded := s.cost(func() { last = s.save(noise(int(last.Sequence), 100)) })
				dearest, largest = max(dearest, requests), max(largest, uploaded)
			}
			requests, _ := s.cost(func() { s.verify(last) })
			opening = max(opening, requests)
			must(s.r.Prune(t.Context(), nil))
		}
		t.Logf("lock %v: a backup costs up to %d requests and %d bytes, reading one %d requests", lock, dearest, largest, opening)
		if dearest > 40 || opening > 40 || largest > 70_000 {
			t.Fail()
		}
	}
}

func TestAMonthOfRecords_Long(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	b := must(saveValues(t.Context(), s.r, noise(1, 100)))
	for range 30 * 288 {
		s.pass(5 * time.Minute)
		b.Sequence, b.Time = b.Sequence+1, s.now()
		sealed := must(s.r.keys.encryptObject(encryptedBackupKind, nil, b.toDocument()))
		b.ID = digestOf(sealed).String()[:backupIDDigits]
		s.Put(t.Context(), b.objectName(), sealed)
	}
	s.pruneDaily(1)
	s.r = s.open(s)
	writing, uploaded := s.cost(func() { s.save(noise(1, 100)) })
	reading, _ := s.cost(func() {
		newest, _, err := s.reader().Newest(t.Context())
		check(t, err)
		s.verify(newest.BackupRef)
	})
	t.Logf("a backup costs %d requests and %d bytes, reading the newest %d requests", writing, uploaded, reading)
	if writing > 40 || reading > 40 || uploaded > 10_000 {
		t.Fail()
	}
}

func TestRemoteLearnsNothing(t *testing.T) {
	t.Parallel()
	store, sizes := newStore(t), set[int64]{}
	for _, length := range []int{100, 1000} {
		s, content := newSite(t), noise(1, length)
		root := must(store.PutTree(t.Context(), writeFiles(t, map[string][]byte{"canary": content}))).Root
		s.saveTree(store, root)
		s.save(content)
		for name, o := range s.objects {
			for _, secret := range []string{"canary", string(content[:8]), string(root[:8]), root.String()[:16], string(s.ring.Keys[0])} {
				if strings.Contains(name+string(o.data), secret) {
					t.Errorf("%s shows %q", name, secret)
				}
			}
		}
		sizes[s.size("")] = true
	}
	if len(sizes) != 1 {
		t.Errorf("the lengths show: %v", sizes)
	}
}
