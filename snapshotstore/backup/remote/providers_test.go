package remote_test

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/lifecycle"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

func TestSeaweedFS_Long(t *testing.T) {
	t.Parallel()
	server := remotetest.SeaweedFS(t)
	for name, check := range map[string]func(*testing.T, remotetest.Server){
		"plain": func(t *testing.T, s remotetest.Server) { conform(t, paged(t, s)) },
		"versions": func(t *testing.T, s remotetest.Server) {
			s.Open(t, remote.Options{Lock: time.Hour})
			conform(t, paged(t, s))
		},
		"login": checkWrongLogin, "wiped": checkWiped, "lock-ends": checkLockEnds, "lock-probe": checkLockProbe, "expiry": checkExpiry,
	} {
		own := server
		own.URL.Bucket = name
		t.Run(name, func(t *testing.T) { check(t, own) })
	}
}

func checkWrongLogin(t *testing.T, server remotetest.Server) {
	server.Login.SecretKey, server.Login.Password = "wrong", "wrong"
	wantError(t, errorOf(probe(t, server, 0)), remote.ErrLogin)
	wantAllFail(t, openExisting(t, server, remote.Options{}), remote.ErrLogin)
}

func checkWiped(t *testing.T, server remotetest.Server) {
	options := remote.Options{Lock: time.Hour}
	s, names := server.Open(t, options), []string{"config", "keys/1", "packs/1", "packs/2", "packs/3"}
	for _, name := range names {
		must(t, s.Put(t.Context(), name, []byte(name)))
	}
	wantNames(t, s, "", names...)
	if gone := remote.DeleteBulk(t.Context(), s, names); len(gone) > 0 {
		t.Errorf("locked objects count as deleted: %v", gone)
	}
	server.Wipe(t)
	server.Wipe(t)
	for _, name := range names {
		wantObject(t, openExisting(t, server, remote.Options{ReadOnly: true}), name, []byte(name))
	}
	s = openExisting(t, paged(t, server), options)
	until := time.Now().Add(2 * time.Hour).Truncate(time.Second).UTC()
	for _, o := range wantNames(t, s, "", names...) {
		if hidden, err := remote.IsHidden(t.Context(), s, o.Name); err != nil || !hidden || !o.MayBeHidden || o.Size != int64(len(o.Name)) {
			t.Errorf("listed as %+v", o)
		}
		must(t, s.ExtendLock(t.Context(), o.Name, until))
		must(t, s.ExtendLock(t.Context(), o.Name, until.Add(-time.Minute)))
		wantError(t, s.Delete(t.Context(), o.Name), remote.ErrLocked, until.Format(time.RFC3339))
		wantObject(t, s, o.Name, []byte(o.Name))
	}
	wantError(t, s.ExtendLock(t.Context(), "absent", until), remote.ErrNotFound)
}

func checkLockEnds(t *testing.T, server remotetest.Server) {
	s := server.Open(t, remote.Options{Lock: time.Second})
	testkit.Await(t, time.Minute, "an upload is faster than its lock", func() string {
		if err := s.Put(t.Context(), "a", []byte("a")); err != nil {
			return err.Error()
		}
		return ""
	})
	server.Wipe(t)
	testkit.Await(t, time.Minute, "the lock ends", func() string {
		err := s.Delete(t.Context(), "a")
		if errors.Is(err, remote.ErrLocked) {
			return fmt.Sprint(err)
		}
		must(t, err)
		return ""
	})
	if left := server.Versions(t); len(left) > 0 {
		t.Errorf("versions are left: %v", left)
	}
}

func checkLockProbe(t *testing.T, server remotetest.Server) {
	proxy := remotetest.NewProxy(t, server)
	if report, err := probe(t, proxy.Server, time.Hour); err != nil || !report.ObjectLock || !report.Versioned || len(report.Warnings) > 0 {
		t.Fatalf("%+v, %v", report, err)
	}
	proxy.Set(remotetest.Answer(http.StatusOK, "").On(http.MethodPut, "retention"))
	wantError(t, errorOf(probe(t, proxy.Server, time.Hour)), nil, "does not enforce object lock", "cannot be extended")

	server.URL.Bucket = "without-lock"
	server.Open(t, remote.Options{})
	wantError(t, errorOf(probe(t, server, time.Hour)), remote.ErrUnsupported, "created with object lock")
}

func checkExpiry(t *testing.T, server remotetest.Server) {
	server.Open(t, remote.Options{})
	rule := lifecycle.Rule{ID: "tidy", Status: "Enabled", RuleFilter: lifecycle.Filter{Prefix: "site/"}, Expiration: lifecycle.Expiration{Days: 30}}
	must(t, server.Client(t).SetBucketLifecycle(t.Context(), server.URL.Bucket, &lifecycle.Configuration{Rules: []lifecycle.Rule{rule}}))
	wantError(t, errorOf(probe(t, server, 0)), nil, "lifecycle rule")
	server.URL.Path = "elsewhere"
	must(t, errorOf(probe(t, server, 0)))
}

func TestRcloneS3_Long(t *testing.T) {
	t.Parallel()
	server := remotetest.RcloneS3(t)
	conform(t, server)
	checkWrongLogin(t, server)
	wantError(t, errorOf(probe(t, server, time.Hour)), remote.ErrUnsupported, "object lock")

	// It would store the request for a lock as the object's content.
	must(t, server.Open(t, remote.Options{}).Put(t.Context(), "pack", []byte("data")))
	s := server.Open(t, remote.Options{Lock: time.Hour})
	wantError(t, s.ExtendLock(t.Context(), "pack", time.Now().Add(time.Hour)), remote.ErrUnsupported)
	wantObject(t, s, "pack", []byte("data"))
}

func TestRcloneSFTP_Long(t *testing.T) {
	t.Parallel()
	server := remotetest.RcloneSFTP(t)
	conform(t, server)
	checkWrongLogin(t, server)
}
