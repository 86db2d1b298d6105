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
	// unfinishedUploadsDir holds files while they are written. It is made only when the remote is created, so writes fail if the disk is not mounted.
	unfinishedUploadsDir = ".incoming"
	// abandonedFileAge is the age at which a file in unfinishedUploadsDir is assumed to be left over from a killed writer.
	abandonedFileAge = 24 * time.Hour
	// maxParallelDirListings is how many directories are listed at once. Over SFTP each takes four round trips.
	maxParallelDirListings = 32
)

// fileSystemProvider gives access to a local file system, or to a remote one over SFTP.
type fileSystemProvider interface {
	// withFileSystem calls op, and wraps its error in the matching cause, such as ErrFull or ErrUnavailable.
	withFileSystem(t *operationAttempt, op func(fileSystem) error) error
	close() error
}

type fileSystem interface {
	// writeFile creates a file and syncs it to disk.
	writeFile(path string, content io.Reader) error
	readRange(t *operationAttempt, path string, offset, length int64) ([]byte, error)
	readDir(t *operationAttempt, path string) ([]fs.FileInfo, error)
	mkdir(path string) error
	syncDir(path string) error
	rename(from, to string) error
	remove(path string) error
}

// fileBackend is the backend that keeps each object as a file below root.
type fileBackend struct {
	fileSystemProvider
	root  string
	swept atomic.Int64 // Unix time at which abandoned files were last removed
}

func (f *fileBackend) create(t *operationAttempt) error {
	return f.withFileSystem(t, func(files fileSystem) error { return makeDirs(files, path.Join(f.root, unfinishedUploadsDir), "") })
}

// makeDirs creates dir and its missing parents below top, and syncs them to disk.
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

func (f *fileBackend) put(t *operationAttempt, name string, data *sharedUploadBuffer) error {
	return f.withFileSystem(t, func(files fileSystem) error {
		f.removeAbandonedFiles(t, files)
		temporary := path.Join(f.root, unfinishedUploadsDir, rand.Text())
		err := files.writeFile(temporary, t.uploadReader(data))
		if errors.Is(err, fs.ErrNotExist) {
			return f.missingRemoteError("has no directory " + unfinishedUploadsDir)
		}
		if err == nil {
			err = f.renameIntoPlace(t, files, temporary, path.Join(f.root, name))
		}
		if err != nil {
			_ = files.remove(temporary) // if this fails, removeAbandonedFiles deletes it later
		}
		return err
	})
}

func (f *fileBackend) renameIntoPlace(t *operationAttempt, files fileSystem, temporary, final string) error {
	if err := t.ctx.Err(); err != nil {
		return err
	}
	t.reportProgress()
	err := files.rename(temporary, final)
	if err != nil { // do not inspect the error: servers differ in how they report a missing directory
		if err = makeDirs(files, path.Dir(final), f.root); err == nil {
			err = files.rename(temporary, final)
		}
	}
	if err != nil {
		return err
	}
	return files.syncDir(path.Dir(final))
}

// removeAbandonedFiles deletes old temporary files, at most once a day. Errors are ignored, because such files only waste space.
func (f *fileBackend) removeAbandonedFiles(t *operationAttempt, files fileSystem) {
	last := f.swept.Load()
	if time.Since(time.Unix(last, 0)) < abandonedFileAge || !f.swept.CompareAndSwap(last, time.Now().Unix()) {
		return
	}
	entries, _ := files.readDir(t, path.Join(f.root, unfinishedUploadsDir))
	for _, e := range entries {
		if time.Since(e.ModTime()) > abandonedFileAge {
			_ = files.remove(path.Join(f.root, unfinishedUploadsDir, e.Name()))
			t.reportProgress()
		}
	}
}

func (f *fileBackend) get(t *operationAttempt, name string, offset, length int64) (data []byte, err error) {
	err = f.withFileSystem(t, func(files fileSystem) error {
		if data, err = files.readRange(t, path.Join(f.root, name), offset, length); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := f.checkRootIsMounted(t, files); err != nil {
			return err
		}
		return ErrNotFound
	})
	return data, err
}

func (f *fileBackend) delete(t *operationAttempt, name string) error {
	return f.withFileSystem(t, func(files fileSystem) error {
		file := path.Join(f.root, name)
		if err := files.remove(file); errors.Is(err, fs.ErrNotExist) {
			return f.checkRootIsMounted(t, files)
		} else if err != nil {
			return err
		}
		return files.syncDir(path.Dir(file)) // make the deletion durable: the caller may next delete what this object referred to
	})
}

func (f *fileBackend) list(t *operationAttempt, prefix string) (objects []Object, err error) {
	err = f.withFileSystem(t, func(files fileSystem) error {
		for dirs := []string{path.Dir(prefix)}; len(dirs) > 0; {
			found, below, err := f.listDirectoryLevel(t, files, dirs, prefix)
			if err != nil {
				return err
			}
			if objects, dirs = append(objects, found...), below; len(objects)+len(dirs) > maxListedObjects {
				return errEndlessListing
			}
		}
		return f.checkRootIsMounted(t, files) // check the mount last, in case the disk was unmounted during the listing
	})
	return objects, err
}

// listDirectoryLevel returns the files and the directories in dirs that match prefix.
func (f *fileBackend) listDirectoryLevel(t *operationAttempt, files fileSystem, dirs []string, prefix string) (objects []Object, below []string, _ error) {
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(maxParallelDirListings)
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
				case !isValidObjectName(name) || !strings.HasPrefix(name, prefix):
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

// checkRootIsMounted returns ErrMissing if the root looks like an empty mount point. Any subdirectory will do, so that a copied bucket can be read.
func (f *fileBackend) checkRootIsMounted(t *operationAttempt, files fileSystem) error {
	entries, err := files.readDir(t, f.root)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return f.missingRemoteError("does not exist")
	case err != nil:
		return err
	case !slices.ContainsFunc(entries, func(e fs.FileInfo) bool {
		return e.IsDir() && (e.Name() == unfinishedUploadsDir || isValidObjectName(e.Name()))
	}):
		return f.missingRemoteError("holds no backups")
	}
	return nil
}

func (f *fileBackend) missingRemoteError(how string) error {
	return fmt.Errorf("%w: %s %s; is the path right, and its disk mounted?", ErrMissing, f.root, how)
}

// readRangeInParallel reads a range of a file in parts, several at once.
func readRangeInParallel(t *operationAttempt, file io.ReaderAt, offset, length int64, partSize, parallel int) ([]byte, error) {
	data, err := newSizeLimitedBuffer(length)
	if err != nil {
		return nil, err
	}
	group, ctx := errgroup.WithContext(t.ctx)
	group.SetLimit(parallel)
	for at := 0; at < len(data) && ctx.Err() == nil; at += partSize {
		part := data[at:min(at+partSize, len(data))]
		ended := t.countTransfer(t.down, len(part))
		group.Go(func() error {
			if n, err := file.ReadAt(part, offset+int64(at)); n < len(part) {
				return err
			}
			return ended
		})
	}
	return data, group.Wait()
}
