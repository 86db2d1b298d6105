package snapshotstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

var hostPath = StateOptions{HostPath: true}

func inPlaceOf(info StateInfo) RestoreOptions {
	return RestoreOptions{InPlace: &directory.InPlace{File: info.File != "", Mounts: info.Mounts}}
}

func lstat(t testing.TB, path string) (st unix.Stat_t) {
	t.Helper()
	check(t, unix.Lstat(path, &st))
	return st
}

func hasText(t testing.TB, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Fatalf("%s has %.40q (%v), want %.40q", path, got, err, want)
	}
}

func bindMount(t testing.TB, from, at string) {
	t.Helper()
	testkit.NeedNamespaces(t)
	check(t, unix.Mount(from, at, "", unix.MS_BIND, ""))
	t.Cleanup(func() { _ = unix.Unmount(at, unix.MNT_DETACH) })
}

// Any earlier snapshot comes back over any later state, also over one that a cancelled restore has left.
func TestRestoreInPlaceOfRandomChanges(t *testing.T) {
	s, dir := stateStore(t, Options{}), stateSample(t)
	check(t, os.Remove(filepath.Join(dir, "data/sparse"))) // describeState would read all its zeros
	rnd := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	var infos []StateInfo
	var want []string
	inode := lstat(t, dir).Ino
	for range 12 {
		infos, want = append(infos, putState(t, s, dir, StateOptions{HostPath: true, NoCache: true})), append(want, describeState(t, dir))
		for range 5 {
			mutate(t, dir, rnd)
		}
		other := infos[rnd.IntN(len(infos))]
		_, _ = s.RestoreState(&cancelledAfter{Context: ctxb, calls: rnd.IntN(40)}, other.Root, dir, inPlaceOf(other))
		i := rnd.IntN(len(infos))
		restore(t, s, infos[i].Root, dir, inPlaceOf(infos[i]))
		if got := describeState(t, dir); got != want[i] || lstat(t, dir).Ino != inode {
			t.Fatalf("got\n%s\nwant\n%s", got, want[i])
		}
		mutate(t, dir, rnd)
	}
}

// cancelledAfter is a context that ends after it was asked some times.
type cancelledAfter struct {
	context.Context //nolint:containedctx // it is a context itself
	mu              sync.Mutex
	calls           int
}

func (c *cancelledAfter) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls--; c.calls < 0 {
		return context.Canceled
	}
	return nil
}

func TestRestoreInPlaceTouchesOnlyWhatDiffers(t *testing.T) {
	s := stateStore(t, Options{})
	dir := files(t, map[string]string{"same": "1", "rotten": "abc", "edited": "old", "deleted": "x", "shared": "s", "shared-edited": "old", "becomes-dir": "f"})
	outside := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	check(t, os.Link(at("shared"), outside+"/shared"))
	check(t, os.Link(at("shared-edited"), outside+"/edited"))
	info, want := putState(t, s, dir, hostPath), describeState(t, dir)

	was := lstat(t, at("rotten"))
	check(t, errors.Join(os.Remove(at("deleted")), os.Remove(at("becomes-dir"))))
	testkit.WriteFiles(t, dir, map[string]string{"rotten": "abd", "edited": "newer", "shared-edited": "newer", "new/a": "12", "new/b": "345", "becomes-dir/c": ""})
	check(t, unix.UtimesNano(at("rotten"), []unix.Timespec{was.Atim, was.Mtim}))
	check(t, unix.Mknod(at("app.sock"), unix.S_IFSOCK|0o600, 0))
	before, same := describeState(t, dir), lstat(t, at("same"))
	changes, err := s.CompareState(ctxb, info.Root, dir, directory.InPlace{})
	check(t, err)
	if got := fmt.Sprint(changes.Deleted, changes.DeletedBytes, changes.Replaced, changes.Added); got != "3 5 2 2" || describeState(t, dir) != before {
		t.Fatalf("Compare found %+v, or changed something", changes)
	}

	restore(t, s, info.Root, dir, inPlaceOf(info))
	got := strings.Split(describeState(t, dir), "\n")
	if !strings.Contains(got[1], "app.sock") || strings.Join(slices.Delete(got, 1, 2), "\n") != want {
		t.Fatalf("got\n%s\nwant the socket and\n%s", describeState(t, dir), want)
	}
	if lstat(t, at("same")).Ctim != same.Ctim || lstat(t, at("shared")).Nlink != 2 {
		t.Error("an unchanged file was written")
	}
	hasText(t, outside+"/edited", "newer")
}

func TestRestoreInPlaceOfASingleFile(t *testing.T) {
	s := stateStore(t, Options{})
	dir := files(t, map[string]string{"app.db": "first", "neighbour": "n"})
	path := filepath.Join(dir, "app.db")
	info := putState(t, s, path, hostPath)
	if info.File != "app.db" || info.Entries != 1 {
		t.Fatalf("%+v", info)
	}
	testkit.WriteFiles(t, dir, map[string]string{"app.db": "second and longer", "neighbour": "m", "new": ""})
	check(t, os.Chmod(dir, 0o711))
	inode := lstat(t, path).Ino
	restore(t, s, info.Root, path, inPlaceOf(info))
	hasText(t, path, "first")
	if lstat(t, path).Ino != inode {
		t.Error("the file was replaced, so containers that mount it see the old one")
	}
	check(t, os.Remove(path))
	restore(t, s, info.Root, path, inPlaceOf(info))
	capture, err := s.CaptureState(ctxb, path, hostPath)
	check(t, err)
	defer capture.Close()
	if again, err := capture.Finish(ctxb); err != nil || again.Root != info.Root || again.File != info.File {
		t.Errorf("the restored file has another snapshot: %+v, %v", again, err)
	}
	hasText(t, dir+"/neighbour", "m")
	hasText(t, dir+"/new", "")
	if lstat(t, dir).Mode&0o777 != 0o711 {
		t.Error("the directory above the file was changed")
	}
	if _, err := s.RestoreState(ctxb, info.Root, dir, inPlaceOf(info)); err == nil {
		t.Error("a file was restored over a directory")
	}
}

func TestRestoreInPlaceWithMounts(t *testing.T) {
	s, dir := stateStore(t, Options{}), testkit.MountTmpfs(t, t.TempDir(), "size=4m")
	at := func(name string) string { return filepath.Join(dir, name) }
	for _, name := range []string{"disk", "empty-disk", "later", "read-only", "proc", "split"} {
		check(t, os.Mkdir(at(name), 0o755))
	}
	for _, name := range []string{"disk", "empty-disk", "read-only"} {
		testkit.MountTmpfs(t, at(name), "size=1m")
	}
	bindMount(t, "/proc/sys/fs", at("proc"))
	testkit.WriteFiles(t, dir, map[string]string{"disk/a": "a", "read-only/r": "r", "file": "", "linked": "l"})
	check(t, os.Link(at("linked"), at("split/link")))
	check(t, unix.Mount("", at("read-only"), "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	bindMount(t, files(t, map[string]string{"f": "mounted"})+"/f", at("file"))
	info := putState(t, s, dir, hostPath)
	if fmt.Sprint(info.Mounts, info.Left) != "[disk empty-disk read-only] [proc (a file system of the kernel)]" {
		t.Fatalf("%+v", info)
	}

	check(t, os.MkdirAll(at("new/usb"), 0o755))
	for _, name := range []string{"later", "new/usb", "split"} {
		testkit.MountTmpfs(t, at(name), "size=1m")
	}
	testkit.WriteFiles(t, dir, map[string]string{"disk/a": "changed", "disk/b": "", "empty-disk/c": "", "later/d": "d", "new/usb/e": "e", "new/f": "", "file": "changed"})
	restore(t, s, info.Root, dir, inPlaceOf(info))
	for name, text := range map[string]string{"disk/a": "a", "later/d": "d", "new/usb/e": "e", "file": "mounted", "split/link": "l"} {
		hasText(t, at(name), text)
	}
	for _, name := range []string{"disk/b", "empty-disk/c", "new/f"} {
		if _, err := os.Lstat(at(name)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s is still there", name)
		}
	}
}

// Either state fits, but not both. A restore that does not fit is foreseen, and can be undone if it is tried all the same.
func TestRestoreInPlaceOnAFullDisk(t *testing.T) {
	s, dir := stateStore(t, Options{}), testkit.MountTmpfs(t, t.TempDir(), "size=2m")
	first := putState(t, s, files(t, map[string]string{"a": noise(1, 1800<<10), "z": ""}), hostPath)
	huge := putState(t, s, files(t, map[string]string{"a": noise(2, 3<<20)}), hostPath)
	testkit.WriteFiles(t, dir, map[string]string{"a": "", "z": noise(3, 1800<<10)})
	second := putState(t, s, dir, hostPath)
	_, err := s.CompareState(ctxb, first.Root, dir, directory.InPlace{})
	check(t, err)
	restore(t, s, first.Root, dir, inPlaceOf(first))
	verified(t, s, first.Root, dir)
	_, foreseen := s.CompareState(ctxb, huge.Root, dir, directory.InPlace{})
	if _, err := s.RestoreState(ctxb, huge.Root, dir, inPlaceOf(huge)); !errors.Is(err, unix.ENOSPC) || !errors.Is(foreseen, unix.ENOSPC) {
		t.Fatalf("Compare: %v; Restore: %v", foreseen, err)
	}
	restore(t, s, second.Root, dir, inPlaceOf(second))
	verified(t, s, second.Root, dir)
}

func TestUnprivilegedHostPath(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	s, dir := stateStore(t, Options{}), files(t, map[string]string{"program": "x", "public": "p", "secret": "s", "d/secret": "s", "lost+found/f": "f"})
	check(t, errors.Join(unix.Chmod(dir+"/program", 0o6755), unix.Chmod(dir+"/secret", 0o640), unix.Chmod(dir+"/d/secret", 0o600), unix.Chmod(dir+"/lost+found", 0o700)))
	info, unprivileged := putState(t, s, dir, StateOptions{HostPath: true, Unprivileged: true}), RestoreOptions{InPlace: &directory.InPlace{Unprivileged: true}}
	if info.Files != 2 || fmt.Sprint(info.Withheld) != "[d/secret secret]" {
		t.Fatalf("%+v", info)
	}
	check(t, os.Remove(dir+"/program"))
	restore(t, s, info.Root, dir, unprivileged)
	if mode := lstat(t, dir+"/program").Mode & 0o7777; mode != 0o755 {
		t.Errorf("the restore has made a program of root with mode %o", mode)
	}
	if _, err := s.RestoreState(ctxb, putState(t, s, files(t, map[string]string{"secret": "forged"}), hostPath).Root, dir, unprivileged); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("a restore over root's file: %v", err)
	}
	for calls := range 12 { // what an interrupted restore has begun is not taken for root's
		_, _ = s.RestoreState(&cancelledAfter{Context: ctxb, calls: calls}, info.Root, dir, unprivileged)
		restore(t, s, putState(t, s, t.TempDir(), hostPath).Root, dir, unprivileged)
		if left := strings.Count(describeState(t, dir), "\n"); left != 6 {
			t.Fatalf("want root's files and their directories:\n%s", describeState(t, dir))
		}
	}
	hasText(t, dir+"/d/secret", "s")
}

func TestHostPathThroughASymlinkIsRefused(t *testing.T) {
	s, dir := stateStore(t, Options{}), files(t, map[string]string{"real/sub/f": "kept", "link": "->real"})
	empty := putState(t, s, t.TempDir(), hostPath)
	for _, path := range []string{dir + "/link", dir + "/link/sub", dir + "/link/sub/f"} {
		_, read := s.PutState(ctxb, path, hostPath)
		_, written := s.RestoreState(ctxb, empty.Root, path, inPlaceOf(empty))
		testkit.Contains(t, fmt.Sprint(read), "symbolic link")
		testkit.Contains(t, fmt.Sprint(written), "symbolic link")
	}
	hasText(t, dir+"/real/sub/f", "kept")
}

// keepSwapping replaces entries of dir by symlinks to their namesakes in outside, and back, until the returned function is called.
func keepSwapping(t *testing.T, dir, outside string, names []string) (stop func()) {
	spare := t.TempDir()
	ctx, cancel := context.WithCancel(ctxb)
	var swapping sync.WaitGroup
	swapping.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			name, link := names[i%len(names)], filepath.Join(spare, "link")
			_ = os.RemoveAll(link) // the restore has replaced the link
			_ = os.Symlink(filepath.Join(outside, name), link)
			parent, err := unix.Openat2(unix.AT_FDCWD, filepath.Dir(filepath.Join(dir, name)), &unix.OpenHow{Flags: unix.O_PATH, Resolve: unix.RESOLVE_NO_SYMLINKS})
			if err != nil {
				continue
			}
			for range 20 {
				_ = unix.Renameat2(unix.AT_FDCWD, link, parent, filepath.Base(name), unix.RENAME_EXCHANGE)
			}
			unix.Close(parent)
		}
	})
	return func() { cancel(); swapping.Wait() }
}

func TestHostPathWhileAProgramSwapsInLinks(t *testing.T) {
	layout := func(text string, mode uint32) string {
		dir := files(t, map[string]string{"data/d/e/f": text, "data/d/g": text, "data/h": text, "data/link": "->h", "data/d/only-" + text: text})
		check(t, unix.Mkfifo(dir+"/data/pipe", mode))
		check(t, unix.Chmod(dir+"/data/d", mode))
		return dir
	}
	s, dir, outside := stateStore(t, Options{}), layout("inside", 0o755), layout("outside", 0o700)
	path, untouched := dir+"/data", describeState(t, outside)
	states := []StateInfo{putState(t, s, path, hostPath), putState(t, s, layout("other", 0o750)+"/data", hostPath), putState(t, s, t.TempDir(), hostPath)}
	stop := keepSwapping(t, dir, outside, []string{"data/d", "data/h", "data/pipe", "data/d/e", "data/link", "data/d/g", "data"})
	defer stop()
	var snapshots, restores int
	for i := 0; snapshots < 100 || restores < 100; i++ {
		if info, err := s.PutState(ctxb, path, StateOptions{HostPath: true, NoCache: true}); err == nil {
			snapshots++
			walkState(t, s, info.Root, func(at string, e *tree.Entry) {
				if e.Size == uint64(len("outside")) {
					t.Fatalf("the snapshot has %s from outside", at)
				}
			})
		}
		if _, err := s.RestoreState(ctxb, states[i%3].Root, path, inPlaceOf(states[i%3])); err == nil {
			restores++
		}
		if got := describeState(t, outside); got != untouched {
			t.Fatalf("the restore changed\n%s\nto\n%s", untouched, got)
		}
	}
	stop()
	restore(t, s, states[0].Root, path, inPlaceOf(states[0]))
	verified(t, s, states[0].Root, path)
}
