package repository

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

func TestNextBackupHeals(t *testing.T) {
	t.Parallel()
	store := newStore(t)
	root := putState(t, store, map[string][]byte{"f": noise(1, 300_000)})
	faults := map[string]func(*site, string){
		"flipped":   func(s *site, name string) { s.flip(name, 100) },
		"missing":   func(s *site, name string) { delete(s.objects, name) },
		"truncated": func(s *site, name string) { s.Put(t.Context(), name, s.objects[name].data[:111]) },
	}
	finders := map[string]func(*site) error{
		"read": func(s *site) error { return fetch(s.t, s.open(s), root) },
		"check": func(s *site) error {
			result := must(s.open(s).Check(t.Context(), CheckOptions{ReadBytes: -1}))
			if len(result.Broken) != len(result.Problems) {
				s.t.Errorf("%+v", result)
			}
			return errors.Join(result.Problems...)
		},
	}
	for fault, spoil := range faults {
		for finder, find := range finders {
			for _, kind := range []objectKind{chunkKind, nodeKind} {
				t.Run(fmt.Sprint(fault, " ", finder, " ", kind), func(t *testing.T) {
					s := newSite(t)
					s.saveTree(store, root)
					name := s.packsOf(kind)[0]
					spoil(s, name)
					wantError(t, find(s), nil, name)
					s.saveTree(store, root)
					check(t, find(s))
					if s.pruneDaily(3); len(s.names(name))+len(s.names(marksDir)) > 0 {
						t.Errorf("left: %v", s.names(""))
					}
					check(t, find(s))
				})
			}
		}
	}
}

func TestIndexIsRebuilt(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	refs := []BackupRef{s.save(noise(1, 4<<20)), s.save(noise(2, 100))}
	indexes := s.names(indexDir)
	delete(s.objects, indexes[0])
	s.flip(indexes[1], 100)
	for _, junk := range []string{"README", "packs/x", "backups/1", "index/4294967295-" + digest{}.String(), packName(digest{})} {
		s.Put(t.Context(), junk, []byte("junk"))
	}
	s.verify(refs...)
	wantError(t, errors.Join(must(s.r.Check(t.Context(), CheckOptions{})).Problems...), ErrDamaged, indexes[1])
	s.pruneDaily(1)
	if v := must(s.reader().refreshRemoteView(t.Context())); len(v.unindexed)+len(v.unreadable) > 0 || len(s.names("packs/x")) != 1 {
		t.Errorf("%d packs without an index; unreadable: %v", len(v.unindexed), v.unreadable)
	}
	s.verify(refs...)
}

func TestNewest(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	first := s.save(nil)
	s.pass(-time.Hour)
	second, spoiled := s.save(nil), s.save(nil)
	s.flip(spoiled.objectName(), versionOffset)
	renamed := first
	renamed.Sequence = 9
	s.objects[renamed.objectName()] = s.objects[first.objectName()]
	b, skipped, err := s.reader().Newest(t.Context())
	if err != nil || b.BackupRef != second || len(skipped) != 2 {
		t.Fatalf("%v, %v, %v", b, skipped, err)
	}
	wantError(t, skipped[1], ErrDamaged, spoiled.objectName())
}

func TestOutageIsNoDamage(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	ref := s.save(noise(1, 100))
	for _, dir := range []string{packsDir, indexDir, backupsDir} {
		r := s.open(hooked{s, func(verb, name string) error {
			if verb == "get" && strings.HasPrefix(name, dir) {
				return remote.ErrUnavailable
			}
			return nil
		}})
		if err := verifyValues(t.Context(), r, ref); (err == nil) != (dir == indexDir) {
			t.Errorf("without %s: %v", dir, err)
		}
		_, err := r.Prune(t.Context(), nil)
		wantError(t, err, remote.ErrUnavailable, dir)
		_, err = r.Check(t.Context(), CheckOptions{})
		wantError(t, err, remote.ErrUnavailable, dir)
	}
	_, err := s.open(omitting{s, func(name string) bool { return name > indexDir }}).Check(t.Context(), CheckOptions{})
	wantError(t, err, ErrListing, "")
	if marks := s.names(marksDir); marks != nil {
		t.Error(marks)
	}
}
