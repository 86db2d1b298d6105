// Package statedir keeps a state that is a directory. One rename makes it reachable or unreachable for its clients.
//
//	StateDir/live             the state while it is live
//	StateDir/kept/state       the state while it is stopped; kept belongs to the agent, mode 0700
//	StateDir/kept/new         a state that is being created
//	StateDir/kept/new.gone-N  a replaced state that could not be deleted yet
package statedir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// Place is where a component's state is: below its StateDir.
type Place string

// Live returns where users find the state.
func (p Place) Live() string { return filepath.Join(string(p), "live") }

func (p Place) keep() string  { return filepath.Join(string(p), "kept") }
func (p Place) kept() string  { return filepath.Join(string(p), "kept", "state") }
func (p Place) fresh() string { return filepath.Join(string(p), "kept", "new") }

// Find returns where the state is now; "" if there is none.
func (p Place) Find() (dir string, live bool, err error) {
	if left, err := p.LeftByProcess(); left {
		return "", false, err
	}
	for _, dir := range []string{p.Live(), p.kept()} {
		fi, err := os.Lstat(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return "", false, err
		}
		if !fi.IsDir() {
			return "", false, fmt.Errorf("the service's data should be at %q, but that path is not a directory", dir)
		}
		return dir, dir == p.Live(), nil
	}
	return "", false, nil
}

// IsAway reports whether the place is on a mirror that is not mounted. A file then stands in for the directory above it.
func (p Place) IsAway() bool {
	_, err := os.Lstat(string(p))
	return errors.Is(err, unix.ENOTDIR)
}

// LeftByProcess reports whether the place is owned by a service, which could put links there for the agent to follow.
// If so, it also returns an error unless the place is empty.
func (p Place) LeftByProcess() (bool, error) {
	fi, err := os.Stat(string(p))
	if err != nil || os.Geteuid() != 0 || ownerOf(fi).UID == 0 {
		return false, nil
	}
	entries, err := os.ReadDir(string(p))
	if len(entries) > 0 {
		err = fmt.Errorf("%s belongs to user %d, not to root: if an earlier process service of the same name left its files in that directory, move them away", p, ownerOf(fi).UID)
	}
	return true, err
}

// Make atomically replaces the state, which must not be live, with the directory that fill creates. fill gets a path
// whose parent exists. After a failure or a crash, the state is either the old one or the complete new one.
func (p Place) Make(fill func(dir string) error) error {
	if _, live, err := p.Find(); err != nil || live {
		if live {
			err = errors.New("cannot replace the service's data: the data is in use, and the service must be stopped first")
		}
		return err
	}
	if left, _ := p.LeftByProcess(); left {
		if err := os.Remove(string(p)); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(string(p), 0o755); err != nil {
		return err
	}
	if err := os.MkdirAll(p.keep(), 0o700); err != nil {
		return err
	}
	if err := Discard(p.fresh()); err != nil {
		return err
	}
	if err := fill(p.fresh()); err != nil {
		return errors.Join(err, Discard(p.fresh()))
	}
	return Replace(p.fresh(), p.kept())
}

// Replace atomically and durably renames the directory from to to, and removes the old to. Both must have the same parent.
func Replace(from, to string) error {
	if err := SyncTree(from); err != nil {
		return err
	}
	if err := swap(from, to); err != nil {
		return err
	}
	if err := durable.SyncDir(filepath.Dir(to)); err != nil {
		return err
	}
	return Discard(from)
}

// swap puts from in the place of to. The old to is then in the place of from.
func swap(from, to string) error {
	err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_EXCHANGE)
	if errors.Is(err, unix.ENOENT) {
		return os.Rename(from, to)
	}
	if err != nil {
		return &os.LinkError{Op: "exchange", Old: from, New: to, Err: err}
	}
	return nil
}

// Open lets users reach the state.
func (p Place) Open() error {
	dir, live, err := p.Find()
	if err != nil || live {
		return err
	}
	if dir == "" {
		return fmt.Errorf("open state %q: %w", p, fs.ErrNotExist)
	}
	return p.move(p.kept(), p.Live())
}

func (p Place) move(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(durable.SyncDir(string(p)), durable.SyncDir(p.keep()))
}

// Close makes the state unreachable, and then waits until no process has files of it open. If ctx or patience ends
// first, the error is an *InUseError; the state stays unreachable.
func (p Place) Close(ctx context.Context, patience time.Duration) error {
	if left, _ := p.LeftByProcess(); left || p.IsAway() {
		return nil // it was never opened, or is out of reach
	}
	dir, live, err := p.Find()
	if err != nil || dir == "" {
		return err
	}
	if live {
		if err := os.MkdirAll(p.keep(), 0o700); err != nil {
			return err
		}
		if err := p.move(p.Live(), p.kept()); err != nil {
			return err
		}
	}
	return awaitUnused(ctx, p.kept(), patience)
}

// Delete removes the state. After a crash the state is complete or absent, and the next Delete finishes the work.
// Delete also removes the parent directories if they are empty.
func (p Place) Delete() error {
	if left, err := p.LeftByProcess(); left {
		return err
	}
	_, live, err := p.Find()
	if err != nil {
		return err
	}
	if live {
		return fmt.Errorf("delete the service's data at %q: the data is in use, and the service must be stopped first", p)
	}
	if err := Remove(p.fresh()); err != nil {
		return err
	}
	if err := os.Rename(p.kept(), p.fresh()); err == nil {
		if err := durable.SyncDir(p.keep()); err != nil {
			return err
		}
		if err := Remove(p.fresh()); err != nil {
			return err
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, left := range Leftovers(p.fresh()) {
		if err := Remove(left); err != nil {
			return err
		}
	}
	for _, dir := range []string{p.keep(), string(p)} {
		if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTEMPTY) {
			return err
		}
	}
	return nil
}

// Take moves the file or directory from to the name to. It copies it if that is on another file system, as when a state
// has a disk of its own.
func Take(from, to string) error {
	err := os.Rename(from, to)
	if !errors.Is(err, unix.EXDEV) {
		return err
	}
	// cp -a preserves owners, holes, hard links and all attributes.
	err = runner.Run(context.Background(), runner.Command{Program: "cp", Args: []string{"-a", "--", from, to}, Timeout: copyTimeout})
	if err != nil && strings.Contains(strings.ToLower(err.Error()), unix.ENOSPC.Error()) {
		return fmt.Errorf("%w: %w", unix.ENOSPC, err)
	}
	return err
}

const copyTimeout = 6 * time.Hour

// Open opens a regular file in a directory that a service or an archive has filled. A link or a pipe of that name is an error.
func Open(path string) (*os.File, fs.FileInfo, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}
	fi, err := f.Stat()
	if err != nil || !fi.Mode().IsRegular() {
		f.Close()
		return nil, nil, cmp.Or(err, fmt.Errorf("read %q: not a regular file", path))
	}
	return f, fi, nil
}

// ReadFile returns the content of a file that Open opens, if it has at most limit bytes.
func ReadFile(path string, limit int64) ([]byte, error) {
	f, fi, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if fi.Size() > limit {
		return nil, fmt.Errorf("read %q: it has more than %d bytes", path, limit)
	}
	return io.ReadAll(io.LimitReader(f, limit))
}

// CopyFile copies a regular file to a name that is not there yet.
func CopyFile(from, to string) error {
	in, fi, err := Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fi.Mode().Perm())
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// few is the largest number of files that are synced or deleted one by one while a service waits. For more, one syncfs
// is quicker, although it also waits for the writes of other processes.
const few = 48

// isSmall reports whether a directory has only a few entries.
func isSmall(dir string) (bool, error) {
	n := 0
	err := Walk(dir, func(*Entry) error {
		if n++; n > few {
			return fs.SkipAll
		}
		return nil
	})
	return n <= few, err
}

// SyncFileSystem syncs the file system that has dir. Never use sync(2): it also waits for every mirror that holds writes.
func SyncFileSystem(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(f.Fd())), f.Close())
}

// SyncTree makes everything in dir durable.
func SyncTree(dir string) error {
	small, err := isSmall(dir)
	if err != nil {
		return err
	}
	if !small {
		return SyncFileSystem(dir)
	}
	err = Walk(dir, func(e *Entry) error {
		if !e.Is(unix.S_IFREG) && !e.Is(unix.S_IFDIR) {
			return nil
		}
		f, err := e.Open()
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	})
	return errors.Join(err, durable.SyncDir(dir))
}
