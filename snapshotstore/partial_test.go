package snapshotstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// restorePart restores a path of a snapshot that only far has, and returns the changes; "!" marks a replacement.
func restorePart(t *testing.T, far *lending, root ID, dest, path string, opts directory.PartOptions) (changes []string, _ error) {
	from, err := lendingStore(t).Partial(t.Context(), []Source{far}, streamedKey)
	check(t, err)
	part, err := from.OpenPart(t.Context(), root, dest, path, opts)
	if err != nil {
		return nil, err
	}
	defer part.Close()
	for _, c := range part.Changes {
		_, err := from.Expect(t.Context(), c.Entry)
		check(t, err)
	}
	for _, c := range part.Changes {
		check(t, part.Write(t.Context(), c))
		changes = append(changes, c.Path+map[bool]string{true: "!"}[c.Replaces])
	}
	return changes, nil
}

func TestPartFetchesOnlyItself(t *testing.T) {
	t.Parallel()
	contents := map[string]string{"large": noise(1, 4<<20)}
	for i := range 3000 {
		contents[fmt.Sprintf("flat/%04d", i)] = fmt.Sprint(i)
	}
	far, dir := lendingStore(t), files(t, contents)
	root := far.snapshot(t, dir, nil)
	for _, name := range []string{"flat/0000", "flat/1234", "flat/2999"} {
		check(t, os.Remove(filepath.Join(dir, name)))
		far.sent.Store(0)
		_, err := restorePart(t, far, root, dir, name, directory.PartOptions{})
		if got, _ := os.ReadFile(filepath.Join(dir, name)); err != nil || string(got) != contents[name] || far.sent.Load() > 200_000 {
			t.Errorf("%s has %q after %d bytes were sent: %v", name, got, far.sent.Load(), err)
		}
	}
	for _, absent := range []string{"flat/", "flat/0", "flat/12345", "flat/z", "large/a"} {
		if _, err := restorePart(t, far, root, dir, absent+"0", directory.PartOptions{}); !errors.Is(err, tree.ErrNoPath) {
			t.Errorf("%s: %v", absent, err)
		}
	}
}

func TestPartChangesNothingElse(t *testing.T) {
	t.Parallel()
	far := lendingStore(t)
	dir := files(t, map[string]string{"a": "outside", "d/same": "1", "d/edited": "2", "d/mounted": "3", "d/gone/x": "4", "e/f/wanted": "5", "e/f/unwanted": "6"})
	at := func(name string) string { return filepath.Join(dir, name) }
	check(t, errors.Join(os.Link(at("a"), at("d/gone/out")), os.Link(at("d/gone/x"), at("d/gone/y")), os.Symlink("/etc", at("d/link"))))
	check(t, errors.Join(os.Chmod(at("e/f"), 0o750), os.Chmod(at("e/f/wanted"), 0o400), os.Chtimes(at("d/edited"), time.Time{}, time.Unix(5, 6))))
	_ = unix.Setxattr(at("d/gone/x"), "user.note", []byte("kept"), 0) // not every file system has attributes
	_ = os.Chown(at("d/gone/x"), 1000, 1001)                          // only root may
	root := far.snapshot(t, dir, nil)
	mounted, err := os.Open(at("d/mounted"))
	check(t, err)
	defer mounted.Close()
	check(t, errors.Join(os.RemoveAll(at("d/gone")), os.RemoveAll(at("e")), os.Remove(at("d/link")), os.WriteFile(at("d/new"), nil, 0o600)))
	check(t, errors.Join(os.WriteFile(at("d/edited"), []byte("9"), 0), os.Chtimes(at("d/edited"), time.Time{}, time.Unix(5, 6)), os.WriteFile(at("d/mounted"), []byte("99"), 0)))

	for path, want := range map[string][]string{"d": {"d/edited!", "d/gone", "d/link", "d/mounted!"}, "e/f/wanted": {"e/f/wanted"}} {
		if got, err := restorePart(t, far, root, dir, path, directory.PartOptions{Mounted: []string{"d/mounted"}}); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s changes %v: %v", path, got, err)
		}
		if again, err := restorePart(t, far, root, dir, path, directory.PartOptions{}); err != nil || len(again) > 0 {
			t.Errorf("%s again changes %v: %v", path, again, err)
		}
	}
	var names []string
	check(t, filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if content, _ := os.ReadFile(path); err == nil && path != dir {
			names = append(names, fmt.Sprintf("%s=%s", path[len(dir)+1:], content))
		}
		return err
	}))
	if got := fmt.Sprint(names); got != "[a=outside d= d/edited=2 d/gone= d/gone/out=outside d/gone/x=4 d/gone/y=4 d/link= d/mounted=3 d/new= d/same=1 e= e/f= e/f/wanted=5]" {
		t.Errorf("the directory has %s", got)
	}
	info := func(name string) os.FileInfo {
		info, err := os.Lstat(at(name))
		check(t, err)
		return info
	}
	opened, _ := mounted.Stat()
	if !os.SameFile(opened, info("d/mounted")) || !os.SameFile(info("d/gone/x"), info("d/gone/y")) || info("e/f").Mode().Perm() != 0o750 {
		t.Error("the mounted file has a new inode, or the hard link or the parent's mode is lost")
	}
	if st := info("d/gone/x").Sys().(*syscall.Stat_t); os.Geteuid() == 0 && (st.Uid != 1000 || st.Gid != 1001) {
		t.Errorf("the owner is %d:%d", st.Uid, st.Gid)
	}
}

func TestPartFollowsNoLink(t *testing.T) {
	t.Parallel()
	far, dir, outside := lendingStore(t), files(t, map[string]string{"d/f": "saved", "file": "saved", "now-dir": "saved"}), files(t, map[string]string{"f": "theirs"})
	root := far.snapshot(t, dir, nil)
	for name, target := range map[string]string{"d": outside, "file": outside + "/f", "now-dir": ""} {
		check(t, os.RemoveAll(filepath.Join(dir, name)))
		if target == "" {
			check(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		} else {
			check(t, os.Symlink(target, filepath.Join(dir, name)))
		}
	}
	for _, path := range []string{"d/f", "d", "now-dir", "."} {
		if _, err := restorePart(t, far, root, dir, path, directory.PartOptions{}); !errors.Is(err, directory.ErrObstacle) {
			t.Errorf("%s: %v", path, err)
		}
	}
	changes, err := restorePart(t, far, root, dir, "file", directory.PartOptions{})
	if theirs, _ := os.ReadFile(outside + "/f"); err != nil || fmt.Sprint(changes) != "[file!]" || string(theirs) != "theirs" {
		t.Errorf("changes %v, and the file outside has %q: %v", changes, theirs, err)
	}
}

// A service can have another user id than at the time of the snapshot.
func TestPartGoesToThePresentOwner(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root can change owners")
	}
	far, dir := lendingStore(t), files(t, map[string]string{"f": "saved"})
	file := filepath.Join(dir, "f")
	check(t, errors.Join(os.Chown(dir, 2000, 2000), os.Chown(file, 2000, 2000)))
	root := far.snapshot(t, dir, nil)
	check(t, errors.Join(os.Remove(file), os.Chown(dir, 3000, 3001)))
	_, err := restorePart(t, far, root, dir, "f", directory.PartOptions{IsPortableID: func(uint32) bool { return false }})
	var st unix.Stat_t
	if err = errors.Join(err, unix.Stat(file, &st)); err != nil || st.Uid != 3000 || st.Gid != 3001 {
		t.Errorf("the owner is %d:%d: %v", st.Uid, st.Gid, err)
	}
}
