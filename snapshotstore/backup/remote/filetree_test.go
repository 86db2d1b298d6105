package remote_test

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

func onFileTrees(t *testing.T, check func(*testing.T, remotetest.Server)) {
	t.Parallel()
	t.Run("directory", func(t *testing.T) { check(t, remotetest.Directory(t)) })
	t.Run("sshd", func(t *testing.T) { check(t, remotetest.SSHD(t)) })
}

func wantEmpty(t *testing.T, dir string) {
	t.Helper()
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Errorf("%s has %v: %v", dir, entries, err)
	}
}

func TestFullThenUnmountedDisk(t *testing.T) {
	onFileTrees(t, func(t *testing.T, server remotetest.Server) {
		root := server.URL.Path
		must(t, os.Mkdir(root, 0o700))
		testkit.MountTmpfs(t, root, "size=256k")
		s := server.Open(t, remote.Options{})
		wantError(t, s.Put(t.Context(), "a/large", random(300_000)), remote.ErrFull)
		must(t, s.Put(t.Context(), "a/b", random(200_000)))
		wantNames(t, s, "", "a/b")

		must(t, syscall.Unmount(root, syscall.MNT_DETACH))
		wantAllFail(t, s, remote.ErrMissing)
		wantEmpty(t, root)
	})
}

func TestFilesAppearWhole(t *testing.T) {
	onFileTrees(t, func(t *testing.T, server remotetest.Server) {
		incoming := filepath.Join(server.URL.Path, ".incoming")
		s := server.Open(t, remote.Options{Throttle: func(context.Context, int) error {
			if _, err := os.Stat(filepath.Join(server.URL.Path, "a")); err == nil {
				t.Error("the file is there while it is written")
			}
			return nil
		}})
		for name, age := range map[string]time.Duration{"abandoned": 48 * time.Hour, "in-use": time.Minute} {
			must(t, os.WriteFile(filepath.Join(incoming, name), nil, 0o600))
			must(t, os.Chtimes(filepath.Join(incoming, name), time.Time{}, time.Now().Add(-age)))
		}
		must(t, s.Put(t.Context(), "a", random(100_000)))
		wantNames(t, s, "", "a")
		must(t, os.Remove(filepath.Join(incoming, "in-use")))
		wantEmpty(t, incoming)
	})
}

func TestCopyOfABucketCanBeRead(t *testing.T) {
	server := remotetest.Directory(t)
	must(t, os.MkdirAll(server.URL.Path+"/packs", 0o700))
	must(t, os.WriteFile(server.URL.Path+"/packs/a", []byte("a"), 0o600))
	s := server.Open(t, remote.Options{ReadOnly: true})
	wantNames(t, s, "", "packs/a")
	wantObject(t, s, "packs/a", []byte("a"))
}

func TestPathThroughAFile(t *testing.T) {
	onFileTrees(t, func(t *testing.T, server remotetest.Server) {
		must(t, os.WriteFile(server.URL.Path, nil, 0o600))
		wantError(t, errorOf(probe(t, server, 0)), nil, "not a directory")
	})
}
