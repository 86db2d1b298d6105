package hosts

import (
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	lookEvery = 30 * time.Second // inotify does not tell of a new mount, or of a change within a chain of links
	pollEvery = 2 * time.Second  // without inotify

	dirEvents  = unix.IN_MOVED_TO | unix.IN_CREATE
	fileEvents = unix.IN_CLOSE_WRITE | unix.IN_ATTRIB | unix.IN_MOVE_SELF | unix.IN_DELETE_SELF
)

// Follow calls update at once and after each change, until ctx ends. Its argument says that a file of the machine has changed, and
// may have lost the mounts on it. update must call Links for each system in use, and is repeated later if it reports a failure.
func (f *Files) Follow(ctx context.Context, update func(machineChanged bool) (ok bool)) {
	_ = makeDir(f.dir) // Links tells of the error
	changed := make(chan struct{}, 1)
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err == nil {
		events := os.NewFile(uintptr(fd), "inotify")
		defer events.Close()
		go f.readEvents(events, changed)
	}
	for done := (version{}); ctx.Err() == nil; {
		pause, began := pollEvery, time.Now()
		if err == nil && f.watch(fd) {
			pause = lookEvery
		}
		if now := f.current(); now != done && update(now.machine != done.machine) {
			done = now
			f.prune(now.all)
		}
		wait.Rest(ctx, began)
		wait.For(ctx, pause, changed)
	}
}

func (f *Files) current() version {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reload()
	return f.version
}

// watch watches the files that have the sources' paths now.
func (f *Files) watch(fd int) bool {
	_, _ = unix.InotifyAddWatch(fd, NSSwitchPath, fileEvents) // there may be none
	ok := true
	for path, events := range map[string]uint32{filepath.Dir(Path): dirEvents, f.dir: dirEvents, Path: fileEvents} {
		_, err := unix.InotifyAddWatch(fd, path, events)
		ok = ok && err == nil
	}
	return ok
}

func (f *Files) readEvents(events *os.File, changed chan<- struct{}) {
	const header, lengthAt = unix.SizeofInotifyEvent, 12
	buf := make([]byte, 4096)
	for n, err := events.Read(buf); err == nil; n, err = events.Read(buf) {
		for rest := buf[:n]; len(rest) >= header; {
			end := header + binary.NativeEndian.Uint32(rest[lengthAt:])
			if f.outdate(unix.ByteSliceToString(rest[header:end])) {
				select {
				case changed <- struct{}{}:
				default:
				}
			}
			rest = rest[end:]
		}
	}
}

// outdate has the source with a file name read again, or all for "". Two changes within a tick of the clock may leave equal stamps.
func (f *Files) outdate(name string) (found bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range []*source{&f.machine, &f.nsswitch, &f.table} {
		if name == "" || name == filepath.Base(s.path) {
			s.fresh, found = false, true
		}
	}
	return found
}
