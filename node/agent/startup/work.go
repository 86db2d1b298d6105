package startup

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
	"github.com/isonomia-mesh/isonomia/model/health"
)

// Dir is a data directory in which a starting program's progress is watched.
type Dir struct {
	Path   string
	Shared bool // other programs may be writing there
}

// Work finds out when a program last changed a data file, or read further in one. Unless Sample is called, it sees only the changes in directories
// that are not shared.
type Work struct {
	mu      sync.Mutex // guards the fields below
	written int64      // bytes written to any file on a disk
	wroteAt time.Time
	offsets map[inode]furthestFileOffset
}

// inode is a file's inode number. The device number is left out, because it may differ between mounts.
type inode uint64

type furthestFileOffset struct {
	bytes    int64
	advanced time.Time // zero if the position has not advanced yet
}

// Sample records the write counts and file positions of a process and its descendants. It reads only /proc, so a stalled disk cannot block it.
func (w *Work) Sample(pid int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var buf [512]byte
	var written int64
	offsets := map[inode]furthestFileOffset{}
	for _, proc := range processTreeDirs(pid) {
		n, _ := procfile.Figure(procfile.Read(buf[:], proc+"/io"), "write_bytes:")
		written += n
		files, _ := filepath.Glob(proc + "/fdinfo/*")
		for _, file := range files {
			info := procfile.Read(buf[:], file)
			position, _ := procfile.Figure(info, "pos:")
			if number, known := procfile.Figure(info, "ino:"); known && position > offsets[inode(number)].bytes {
				offsets[inode(number)] = furthestFileOffset{bytes: position}
			}
		}
	}
	if written > w.written {
		w.wroteAt = time.Now()
	}
	w.written = written
	for file, was := range w.offsets {
		if now, isOpen := offsets[file]; now.bytes > was.bytes {
			offsets[file] = furthestFileOffset{now.bytes, time.Now()}
		} else if isOpen || !was.advanced.IsZero() {
			offsets[file] = was
		}
	}
	w.offsets = offsets
}

func processTreeDirs(pid int) []string {
	all := []string{"/proc/" + strconv.Itoa(pid)}
	for i := 0; i < len(all); i++ {
		lists, _ := filepath.Glob(all[i] + "/task/*/children")
		for _, list := range lists {
			children, _ := os.ReadFile(list) // the thread may have ended
			for child := range strings.FieldsSeq(string(children)) {
				all = append(all, "/proc/"+child)
			}
		}
	}
	return all
}

const (
	// dataDirSearchTimeout bounds the search of directories that are huge, or on a disk that hangs.
	dataDirSearchTimeout = 20 * time.Second
	// recentProgressAge ends the search early: once progress this recent is found, looking for newer progress is pointless.
	recentProgressAge = time.Second
)

// LastProgress returns when the program last made progress on files in the directories, or zero if never. If they cannot be searched in time, any
// write of the program counts.
func (w *Work) LastProgress(ctx context.Context, dirs []Dir) time.Time {
	searching, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan time.Time, 1)
	go func() { found <- w.searchForLastProgress(searching, dirs) }()
	select {
	case last := <-found:
		return last
	case <-ctx.Done():
	case <-time.After(dataDirSearchTimeout):
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.wroteAt
}

func (w *Work) searchForLastProgress(ctx context.Context, dirs []Dir) (last time.Time) {
	for _, dir := range dirs {
		top, _ := filepath.EvalSymlinks(dir.Path)
		// Errors are ignored, because files are created and deleted during the walk.
		_ = filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
			if ctx.Err() != nil || time.Since(last) < recentProgressAge {
				return fs.SkipAll
			}
			if err != nil || !entry.Type().IsRegular() || !health.IsDataFile(strings.TrimPrefix(path, top)) {
				return nil
			}
			if info, err := entry.Info(); err == nil {
				last = laterTime(last, w.lastProgressInFile(info.Sys().(*syscall.Stat_t), dir.Shared))
			}
			return nil
		})
	}
	return last
}

// lastProgressInFile uses the ctime, because a copy may keep the mtime of its original, and a change of owner also counts as progress.
func (w *Work) lastProgressInFile(file *syscall.Stat_t, shared bool) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	changed := time.Unix(file.Ctim.Unix())
	switch {
	case changed.After(time.Now()): // the clock was set back
		changed = time.Time{}
	case shared && changed.After(w.wroteAt):
		changed = w.wroteAt
	}
	return laterTime(changed, w.offsets[inode(file.Ino)].advanced)
}

func laterTime(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}
