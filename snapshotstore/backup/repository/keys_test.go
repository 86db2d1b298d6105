package repository

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
)

func TestNewestRecoveryKeyOpensAllBackups(t *testing.T) {
	t.Parallel()
	s, next := newSite(t), newRecoveryKey()
	old, deposed := s.save(noise(1, 100_000)), s.r
	s.ring = s.ring.Rotated()
	s.r = s.open(s)
	check(t, s.r.PublishKeys(t.Context(), next.recipients(), []byte("new")))
	check(t, deposed.PublishKeys(t.Context(), next.recipients(), []byte("late")))
	var newest BackupRef
	if _, uploaded := s.cost(func() {
		check(t, s.r.PublishKeys(t.Context(), next.recipients(), []byte("new")))
		newest = s.save(noise(1, 100_000), noise(2, 10))
	}); uploaded > 20_000 {
		t.Errorf("%d bytes after a rotation", uploaded)
	}
	_, err := deposed.Prune(t.Context(), nil)
	wantError(t, err, ErrUnknownKey, newest.objectName())

	found := must(next.unlock(s, false))
	if !slices.EqualFunc(found.Ring.Keys, s.ring.Keys, bytes.Equal) || fmt.Sprintf("%s", found.Secrets) != "[new late]" || !found.Signed {
		t.Fatalf("%d keys, secrets %s, signed %v", len(found.Ring.Keys), found.Secrets, found.Signed)
	}
	s.ring = found.Ring
	s.verify(old, newest)

	s.ring = must(s.key.unlock(s, false)).Ring
	b, skipped, err := s.reader().Newest(t.Context())
	check(t, err)
	wantError(t, errors.Join(skipped...), ErrUnknownKey, newest.objectName())
	s.verify(b.BackupRef)
}

func TestKeyFiles(t *testing.T) {
	t.Parallel()
	s, other := newSite(t), newRecoveryKey()
	_, err := other.unlock(s, true)
	wantError(t, err, ErrWrongKey, "")
	_, err = other.unlock(&bucket{}, true)
	wantError(t, err, ErrEmpty, "")

	for range keyFileCopies + 1 { // one damaged copy does no harm, and is replaced
		names := s.names(keysDir)
		s.flip(names[slices.IndexFunc(names, func(name string) bool { _, err := downloadAndVerifyHash(t.Context(), s, name); return err == nil })], 300)
		must(s.key.unlock(s, false))
		check(t, s.r.PublishKeys(t.Context(), s.key.recipients(), []byte("canary secret")))
	}

	to := append(recoveryKey{s.key.identity, other.signer}.recipients(), recoveryKey{other.identity, nil}.recipients()...)
	check(t, s.r.PublishKeys(t.Context(), to, []byte("not signed")))
	if found := must(s.key.unlock(s, true)); len(found.Secrets) != 1 {
		t.Errorf("another's signature counts: %s", found.Secrets)
	}
	_, err = other.unlock(s, false)
	wantError(t, err, ErrUnsigned, "")
	if must(other.unlock(s, true)).Signed {
		t.Error("an unsigned file counts as signed")
	}
	check(t, s.r.PublishKeys(t.Context(), other.recipients(), []byte("not signed")))
	must(other.unlock(s, false))
}

func TestOpenRefuses(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	ref := s.save(nil)
	_, err := Open(t.Context(), s, NewKeyRing(), Options{})
	wantError(t, err, ErrForeign, "")
	_, err = Open(t.Context(), s, KeyRing{}, Options{})
	wantError(t, err, ErrDamaged, "")
	_, err = saveValues(t.Context(), s.reader())
	wantError(t, err, ErrReadOnly, "")
	s.Put(t.Context(), "version/2-"+s.ring.Repository, nil)
	_, err = s.r.Prune(t.Context(), nil)
	wantError(t, err, ErrFormat, "format 2")
	s.verify(ref)
}

// A cluster that was rebuilt without its managers has lost the signing key, and gets the ring back from the remote.
func TestUnsignedKeysThatContinueASignedRing(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	unsigned, signed := recoveryKey{s.key.identity, nil}.recipients(), s.ring
	s.ring.Keys = NewKeyRing().Rotated().Rotated().Keys // of somebody who can only write to the remote
	check(t, s.open(s).PublishKeys(t.Context(), unsigned, []byte("forged")))
	s.ring = signed.Rotated()
	s.r = s.open(s)
	check(t, s.r.PublishKeys(t.Context(), unsigned, []byte("rebuilt")))
	newest := s.save(noise(1, 10))

	found := must(s.key.unlock(s, false))
	if got := fmt.Sprintf("%s", found.Secrets); got != "[rebuilt canary secret]" {
		t.Errorf("the secrets are %s", got)
	}
	s.ring = found.Ring
	s.verify(newest)
}
