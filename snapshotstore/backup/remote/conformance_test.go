package remote_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

const noRetry = -1

var must = testkit.Check

// wantError checks the cause, unless it is nil, and parts of the text.
func wantError(t *testing.T, err, cause error, parts ...string) {
	t.Helper()
	if err == nil || cause != nil && !errors.Is(err, cause) || slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(err.Error(), p) }) {
		t.Fatalf("got error %v, want %v with %q", err, cause, parts)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func random(n int) []byte {
	data := make([]byte, n)
	rand.Read(data)
	return data
}

func wantObject(t *testing.T, s remote.Store, name string, want []byte) {
	t.Helper()
	if got, err := s.Get(t.Context(), name, 0, math.MaxInt64); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("%s: got %d bytes that are not the %d written: %v", name, len(got), len(want), err)
	}
}

func wantNames(t *testing.T, s remote.Store, prefix string, want ...string) []remote.Object {
	t.Helper()
	objects, err := s.List(t.Context(), prefix)
	must(t, err)
	if !slices.EqualFunc(objects, want, func(o remote.Object, name string) bool { return o.Name == name }) {
		t.Fatalf("list %q: got %v, want %v", prefix, objects, want)
	}
	return objects
}

// openExisting opens a remote without making it.
func openExisting(t *testing.T, server remotetest.Server, options remote.Options) remote.Store {
	t.Helper()
	s, err := remote.Open(t.Context(), server.URL, server.Login, options)
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func wantAllFail(t *testing.T, s remote.Store, cause error) {
	t.Helper()
	wantError(t, s.Put(t.Context(), "a/b", []byte("x")), cause)
	wantError(t, errorOf(s.Get(t.Context(), "a/b", 0, 1)), cause)
	wantError(t, errorOf(s.List(t.Context(), "")), cause)
	wantError(t, errorOf(s.List(t.Context(), "a/")), cause)
	wantError(t, s.Delete(t.Context(), "a/b"), cause)
}

func probe(t *testing.T, server remotetest.Server, lock time.Duration) (remote.Report, error) {
	return remote.Probe(t.Context(), server.URL, server.Login, remote.Options{Lock: lock, Timeout: time.Minute})
}

func paged(t testing.TB, server remotetest.Server) remotetest.Server {
	proxy := remotetest.NewProxy(t, server)
	proxy.Set(remotetest.Paged(2))
	return proxy.Server
}

func TestConformance(t *testing.T) {
	t.Parallel()
	t.Run("directory", func(t *testing.T) { conform(t, remotetest.Directory(t)) })
	t.Run("sshd", func(t *testing.T) { conform(t, remotetest.SSHD(t)) })
	t.Run("s3", func(t *testing.T) { conform(t, paged(t, remotetest.MemoryS3(t))) })
}

// conform checks the contract of Store.
func conform(t *testing.T, server remotetest.Server) {
	for name, check := range map[string]func(*testing.T, remotetest.Server){
		"ranges": conformRanges, "list": conformList, "delete": conformDelete, "parallel": conformParallel, "missing": conformMissing, "probe": conformProbe,
		"bulk": conformBulk,
	} {
		own := server
		own.URL.Path += "/ä b+c/" + name
		t.Run(name, func(t *testing.T) { check(t, own) })
	}
}

func conformRanges(t *testing.T, server remotetest.Server) {
	const size = 2<<20 + 17
	s, data := server.Open(t, remote.Options{}), random(size)
	must(t, s.Put(t.Context(), "packs/a", data))
	wantObject(t, s, "packs/a", data)
	for _, r := range [][2]int64{{0, 1}, {1, 1}, {32767, 32770}, {size - 1, 1}, {size - 5, 100}, {size, 1}, {size + 9, 9}} {
		got, err := s.Get(t.Context(), "packs/a", r[0], r[1])
		if err != nil || !bytes.Equal(got, data[min(r[0], size):min(r[0]+r[1], size)]) {
			t.Errorf("%d bytes at %d: got %d other bytes: %v", r[1], r[0], len(got), err)
		}
	}
	must(t, s.Put(t.Context(), "empty", nil))
	wantObject(t, s, "empty", nil)
}

func conformList(t *testing.T, server remotetest.Server) {
	s := server.Open(t, remote.Options{})
	server.URL.Path += "-neighbour"
	must(t, server.Open(t, remote.Options{}).Put(t.Context(), "other", []byte("x")))
	wantNames(t, s, "")
	names := []string{"a/1", "a/10", "a/2", "a/b/c/d", "ab", "b/1", "config"}
	for _, name := range slices.Concat(names, names[:2]) {
		must(t, s.Put(t.Context(), name, []byte(name)))
	}
	for _, o := range wantNames(t, s, "", names...) {
		if o.Size != int64(len(o.Name)) || time.Since(o.Modified).Abs() > time.Hour || o.MayBeHidden {
			t.Errorf("listed as %+v", o)
		}
	}
	wantNames(t, s, "a", names[:5]...)
	wantNames(t, s, "a/", names[:4]...)
	wantNames(t, s, "a/1", names[:2]...)
	wantNames(t, s, "none/")
}

func conformDelete(t *testing.T, server remotetest.Server) {
	s, other := server.Open(t, remote.Options{}), server.Open(t, remote.Options{})
	for _, name := range []string{"a/1", "a/1", "a/10"} {
		must(t, s.Put(t.Context(), name, []byte(name)))
		wantObject(t, other, name, []byte(name))
	}
	for _, name := range []string{"a/1", "a/1", "never/there"} {
		must(t, s.Delete(t.Context(), name))
		wantError(t, errorOf(other.Get(t.Context(), name, 0, 1)), remote.ErrNotFound)
	}
	wantNames(t, other, "", "a/10")
	must(t, s.Delete(t.Context(), "a/10"))
	wantNames(t, s, "")
	must(t, s.Put(t.Context(), "a/10", []byte("a/10")))
	wantObject(t, other, "a/10", []byte("a/10"))
}

func conformBulk(t *testing.T, server remotetest.Server) {
	s, names := server.Open(t, remote.Options{}), []string{"a/1", "a/2", "twice"}
	for _, name := range append(names, "twice", "a/10") {
		must(t, s.Put(t.Context(), name, []byte(name)))
	}
	reader := openExisting(t, server, remote.Options{ReadOnly: true})
	must(t, errorOf(reader.List(t.Context(), "")))
	remote.DeleteBulk(t.Context(), reader, names)
	all := []string{"a/1", "a/10", "a/2", "twice"}
	wantNames(t, s, "", all...)
	gone := remote.DeleteBulk(t.Context(), s, names)
	if gone["a/1"] != (server.URL.Scheme == remote.S3) || gone["a/10"] {
		t.Errorf("gone: %v", gone)
	}
	wantNames(t, s, "", slices.DeleteFunc(all, func(name string) bool { return gone[name] })...)
}

func conformParallel(t *testing.T, server remotetest.Server) {
	s, data := server.Open(t, remote.Options{}), random(100_000)
	var group errgroup.Group
	for i := range 12 {
		group.Go(func() error { return s.Put(t.Context(), fmt.Sprint("new/dir/", i), data[i:]) })
	}
	must(t, group.Wait())
	for i := range 12 {
		wantObject(t, s, fmt.Sprint("new/dir/", i), data[i:])
	}
}

func conformMissing(t *testing.T, server remotetest.Server) {
	server.URL.Bucket = "absent"
	wantAllFail(t, openExisting(t, server, remote.Options{}), remote.ErrMissing)
}

func conformProbe(t *testing.T, server remotetest.Server) {
	if report, err := probe(t, server, 0); err != nil || report.ObjectLock || len(report.Warnings) > 0 {
		t.Fatalf("%+v, %v", report, err)
	}
	wantNames(t, openExisting(t, server, remote.Options{}), "")
}
