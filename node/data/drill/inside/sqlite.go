package inside

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
)

// This file hands over only the SQLite databases of a volume. One that the anonymiser has not opened, such as a backup, still has raw data.

// fileID identifies a file whatever its name.
type fileID struct{ device, inode uint64 }

func idOf(name string) (fileID, error) {
	var st syscall.Stat_t
	err := syscall.Lstat(name, &st)
	return fileID{st.Dev, st.Ino}, os.NewSyscallError("lstat", err)
}

// writeWatch finds out which files are opened for writing. Their times would not tell, because a statement that matches no row writes nothing.
type writeWatch struct {
	fd    int
	files map[int]fileID // by watch descriptor
}

func newWriteWatch() (*writeWatch, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	return &writeWatch{fd: fd, files: map[int]fileID{}}, os.NewSyscallError("inotify_init1", err)
}

func (w *writeWatch) add(name string) error {
	id, err := idOf(name)
	if err != nil {
		return err
	}
	wd, err := unix.InotifyAddWatch(w.fd, name, unix.IN_CLOSE_WRITE|unix.IN_ONESHOT|unix.IN_DONT_FOLLOW)
	w.files[wd] = id
	return os.NewSyscallError("inotify_add_watch", err)
}

// end returns the files that still exist, and that nobody has opened for writing and closed. Nothing may have them open any more.
func (w *writeWatch) end() (untouched map[fileID]bool, _ error) {
	defer unix.Close(w.fd)
	event := make([]byte, unix.SizeofInotifyEvent) // the events of a file have no name
	for {
		if _, err := unix.Read(w.fd, event); errors.Is(err, unix.EAGAIN) {
			break
		} else if err != nil {
			return nil, os.NewSyscallError("read", err)
		}
		if binary.NativeEndian.Uint32(event[4:])&unix.IN_Q_OVERFLOW != 0 {
			return nil, errors.New("the anonymiser has opened more SQLite databases than fs.inotify.max_queued_events allows")
		}
		delete(w.files, int(binary.NativeEndian.Uint32(event)))
	}
	untouched = map[fileID]bool{}
	for _, id := range w.files {
		untouched[id] = true
	}
	return untouched, nil
}

// watchSQLite watches the databases of the members that hand over nothing else. It returns nil if there are none.
func (c *sandboxDrill) watchSQLite() (w *writeWatch, _ error) {
	for _, m := range c.members {
		if m.Yields == "" || m.Selection != drill.OnlySQLite {
			continue
		}
		dir := c.filesOf(m.Member)
		names, err := c.agent.FindSQLite(dir)
		if err == nil && w == nil && len(names) > 0 {
			w, err = newWriteWatch()
		}
		for _, name := range names {
			if err == nil {
				err = w.add(filepath.Join(dir, name))
			}
		}
		if err != nil {
			return nil, fmt.Errorf("watch the SQLite databases of %s: %w", m.Spec.Service, err)
		}
	}
	return w, nil
}

// rewriteSQLite rewrites the databases among the files that a member hands over. With OnlySQLite, it deletes all other files.
func (c *sandboxDrill) rewriteSQLite(ctx context.Context, m drill.Member, root *os.Root, untouched map[fileID]bool) error {
	names, err := c.agent.FindSQLite(root.Name())
	if err != nil {
		return err
	}
	found := len(names)
	if m.Selection == drill.OnlySQLite {
		names = slices.DeleteFunc(names, func(name string) bool {
			id, err := idOf(filepath.Join(root.Name(), name))
			return err != nil || untouched[id]
		})
	}
	if len(names) < found {
		c.sendProgress(drill.DroppingSQLite, m)
	}
	err = c.agent.RewriteSQLite(ctx, root.Name(), names, filepath.Join(c.Dir, types.StatePath("", ""), "_sqlite"))
	if err != nil || m.Selection != drill.OnlySQLite {
		return err
	}
	return keepOnly(root, names)
}

// keepOnly deletes all but the named files and the directories that lead to them.
func keepOnly(root *os.Root, names []string) error {
	kept := map[string]bool{".": true}
	for _, name := range names {
		for ; !kept[name]; name = path.Dir(name) {
			kept[name] = true
		}
	}
	return fs.WalkDir(root.FS(), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || kept[name] {
			return err
		}
		if err = root.RemoveAll(name); e.IsDir() {
			return cmp.Or(err, fs.SkipDir)
		}
		return err
	})
}
