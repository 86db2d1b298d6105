package remote

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// incomingDir holds files while they are written. Only create makes it, so nothing is ever written to a mount
	// point whose disk is absent.
	incomingDir = ".incoming"
	// abandonedAfter is the age at which a file in incomingDir counts as left by a killed writer.
	abandonedAfter = 24 * time.Hour
	// parallelDirs is how many directories are listed at once. Over SFTP each takes four round trips.
	parallelDirs = 32
)

// volume gives access to a local or a distant file system.
type volume interface {
	// use calls op, and wraps its error in the cause.
	use(t *try, op func(fileSystem) error) error
	close() error
}

type fileSystem interface {
	// writeFile makes a file and syncs it.
	writeFile(path string, content io.Reader) error
	readRange(t *try, path string, offset, length int64) ([]byte, error)
	readDir(t *try, path string) ([]fs.FileInfo, error)
	mkdir(path string) error
	syncDir(path string) error
	rename(from, to string) error
	remove(path string) error
}

// fileTree is the backend that keeps each object as a file below root.
type fileTree struct {
	volume
	root  string
	swept atomic.Int64 // Unix time
}

func (f *fileTree) create(t *try) error {
	return f.use(t, func(files fileSystem) error { return makeDirs(files, path.Join(f.root, incomingDir), "") })
}

// makeDirs durably makes dir and its parents, as far as they are below top.
func makeDirs(files fileSystem, dir, top string) error {
	parent := path.Dir(dir)
	if dir == top || dir == parent {
		return nil
	}
	err := files.mkdir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		if err = makeDirs(files, parent, top); err == nil {
			err = files.mkdir(dir)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return files.syncDir(parent)
}

func (f *fileTree) put(t *try, name string, data *upload) error {
	return f.use(t, func(files fileSystem) error {
		f.sweep(t, files)
		temporary := path.Join(f.root, incomingDir, rand.Text())
		err := files.writeFile(temporary, t.sending(data))
		if errors.Is(err, fs.ErrNotExist) {
			return f.missing("has no directory " + incomingDir)
		}
		if err == nil {
			err = f.publish(t, files, temporary, path.Join(f.root, name))
		}
		if err != nil {
			_ = files.remove(temporary) // else a sweep does
		}
		return err
	})
}

func (f *fileTree) publish(t *try, files fileSystem, temporary, final string) error {
	if err := t.ctx.Err(); err != nil {
		return err
	}
	t.progress()
	err := files.rename(temporary, final)
	if err != nil { // servers differ in how they report an absent directory
		if err = makeDirs(files, path.Dir(final), f.root); err == nil {
			err = files.rename(temporary, final)
		}
	}
	if err != nil {
		return err
	}
	return files.syncDir(path.Dir(final))
}

// sweep removes abandoned files now and then. If it fails, they only waste space.
func (f *fileTree) sweep(t *try, files fileSystem) {
	last := f.swept.Load()
	if time.Since(time.Unix(last, 0)) < abandonedAfter || !f.swept.CompareAndSwap(last, time.Now().Unix()) {
		return
	}
	entries, _ := files.readDir(t, path.Join(f.root, incomingDir))
	for _, e := range entries {
		if time.Since(e.ModTime()) > abandonedAfter {
			_ = files.remove(path.Join(f.root, incomingDir, e.Name()))
			t.progress()
		}
	}
}

func (f *fileTree) get(t *try, name string, offset, length int64) (data []byte, err error) {
	err = f.use(t, func(files fileSystem) error {
		if data, err = files.readRange(t, path.Join(f.root, name), offset, length); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := f.checkPresent(t, files); err != nil {
			return err
		}
		return ErrNotFound
	})
	return data, err
}

func (f *fileTree) delete(t *try, name string) error {
	return f.use(t, func(files fileSystem) error {
		file := path.Join(f.root, name)
		if err := files.remove(file); errors.Is(err, fs.ErrNotExist) {
			return f.checkPresent(t, files)
		} else if err != nil {
			return err
		}
		return files.syncDir(path.Dir(file)) // the caller may go on to delete what this object referred to
	})
}

func (f *fileTree) list(t *try, prefix string) (objects []Object, err error) {
	err = f.use(t, func(files fileSystem) error {
		for dirs := []string{path.Dir(prefix)}; len(dirs) > 0; {
			found, below, err := f.listLevel(t, files, dirs, prefix)
			if err != nil {
				return err
			}
			if objects, dirs = append(objects, found...), below; len(objects)+len(dirs) > maxListed {
				return errEndlessListing
			}
		}
		return f.checkPresent(t, files) // last, in case the disk went meanwhile
	})
	return objects, err
}

// listLevel returns the files and the directories in dirs that match prefix.
func (f *fileTree) listLevel(t *try, files fileSystem, dirs []string, prefix string) (objects []Object, below []string, _ error) {
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(parallelDirs)
	for _, dir := range dirs {
		group.Go(func() error {
			entries, err := files.readDir(t, path.Join(f.root, dir))
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			for _, e := range entries {
				switch name := path.Join(dir, e.Name()); {
				case !validName(name) || !strings.HasPrefix(name, prefix):
				case e.IsDir():
					below = append(below, name)
				case e.Mode().IsRegular():
					objects = append(objects, Object{Name: name, Size: e.Size(), Modified: e.ModTime()})
				}
			}
			return nil
		})
	}
	err := group.Wait()
	return objects, below, err
}

// checkPresent tells a remote that lacks an object from a bare mount point. Any directory will do as the sign, so that
// a copy of a bucket can be read.
func (f *fileTree) checkPresent(t *try, files fileSystem) error {
	entries, err := files.readDir(t, f.root)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return f.missing("does not exist")
	case err != nil:
		return err
	case !slices.ContainsFunc(entries, func(e fs.FileInfo) bool { return e.IsDir() && (e.Name() == incomingDir || validName(e.Name())) }):
		return f.missing("holds no backups")
	}
	return nil
}

func (f *fileTree) missing(how string) error {
	return fmt.Errorf("%w: %s %s; is the path right, and its disk mounted?", ErrMissing, f.root, how)
}

// readParts reads a range of a file in parts, several at once.
func readParts(t *try, file io.ReaderAt, offset, length int64, partSize, parallel int) ([]byte, error) {
	data, err := newBuffer(length)
	if err != nil {
		return nil, err
	}
	group, ctx := errgroup.WithContext(t.ctx)
	group.SetLimit(parallel)
	for at := 0; at < len(data) && ctx.Err() == nil; at += partSize {
		part := data[at:min(at+partSize, len(data))]
		ended := t.moved(t.down, len(part))
		group.Go(func() error {
			if n, err := file.ReadAt(part, offset+int64(at)); n < len(part) {
				return err
			}
			return ended
		})
	}
	return data, group.Wait()
}
