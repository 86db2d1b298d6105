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

// Dir is a directory with data.
type Dir struct {
	Path   string
	Shared bool // other programs may be writing there
}

// Work finds out when a program last changed a data file, or read further in one. Without samples it sees only the changes
// in directories that are not shared.
type Work struct {
	mu      sync.Mutex // guards what follows
	written int64      // bytes written to any file on a disk
	wroteAt time.Time
	offsets map[inode]fileOffset
}

// inode is a file's number. The device is left out, which a mount may show differently.
type inode uint64

type fileOffset struct {
	bytes    int64
	advanced time.Time // zero if the position has not advanced yet
}

// Sample looks at a process and its descendants. It reads only /proc, so a stalled disk does not hold it up.
func (w *Work) Sample(pid int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var buf [512]byte
	var written int64
	offsets := map[inode]fileOffset{}
	for _, proc := range processTreeDirs(pid) {
		n, _ := procfile.Figure(procfile.Read(buf[:], proc+"/io"), "write_bytes:")
		written += n
		files, _ := filepath.Glob(proc + "/fdinfo/*")
		for _, file := range files {
			info := procfile.Read(buf[:], file)
			position, _ := procfile.Figure(info, "pos:")
			if number, known := procfile.Figure(info, "ino:"); known && position > offsets[inode(number)].bytes {
				offsets[inode(number)] = fileOffset{bytes: position}
			}
		}
	}
	if written > w.written {
		w.wroteAt = time.Now()
	}
	w.written = written
	for file, was := range w.offsets {
		if now, isOpen := offsets[file]; now.bytes > was.bytes {
			offsets[file] = fileOffset{now.bytes, time.Now()}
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
	// searchTimeout bounds the search of directories that are huge, or on a disk that hangs.
	searchTimeout = 20 * time.Second
	// recentProgressAge ends the search early: progress that is this recent is as good as any.
	recentProgressAge = time.Second
)

// LastProgress returns the time of the last progress in the directories; zero: none. If they cannot be searched in time, any
// write of the program counts.
func (w *Work) LastProgress(ctx context.Context, dirs []Dir) time.Time {
	searching, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan time.Time, 1)
	go func() { found <- w.search(searching, dirs) }()
	select {
	case last := <-found:
		return last
	case <-ctx.Done():
	case <-time.After(searchTimeout):
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.wroteAt
}

func (w *Work) search(ctx context.Context, dirs []Dir) (last time.Time) {
	for _, dir := range dirs {
		top, _ := filepath.EvalSymlinks(dir.Path)
		// Files come and go meanwhile, so errors are passed over.
		_ = filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
			if ctx.Err() != nil || time.Since(last) < recentProgressAge {
				return fs.SkipAll
			}
			if err != nil || !entry.Type().IsRegular() || !health.IsDataFile(strings.TrimPrefix(path, top)) {
				return nil
			}
			if info, err := entry.Info(); err == nil {
				last = later(last, w.progressIn(info.Sys().(*syscall.Stat_t), dir.Shared))
			}
			return nil
		})
	}
	return last
}

// progressIn goes by ctime: a copy may keep the mtime of its original, and a change of owner is work too.
func (w *Work) progressIn(file *syscall.Stat_t, shared bool) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	changed := time.Unix(file.Ctim.Unix())
	switch {
	case changed.After(time.Now()): // the clock was set back
		changed = time.Time{}
	case shared && changed.After(w.wroteAt):
		changed = w.wroteAt
	}
	return later(changed, w.offsets[inode(file.Ino)].advanced)
}

func later(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}
