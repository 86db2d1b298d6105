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
	rescanInterval = 30 * time.Second // poll even with inotify, which reports neither a new mount nor a change within a chain of symlinks
	pollInterval   = 2 * time.Second  // how often the source files are checked if inotify is unavailable

	dirEvents  = unix.IN_MOVED_TO | unix.IN_CREATE
	fileEvents = unix.IN_CLOSE_WRITE | unix.IN_ATTRIB | unix.IN_MOVE_SELF | unix.IN_DELETE_SELF
)

// Follow calls update at once and after each change of a source file, until ctx ends. machineChanged means that one of the machine's files changed,
// which may have removed the mounts on it. update must call Links for each system in use, and is retried if it returns false.
func (f *Files) Follow(ctx context.Context, update func(machineChanged bool) (ok bool)) {
	_ = makeReadableDir(f.dir) // the error is ignored here, because the method Links reports it
	changed := make(chan struct{}, 1)
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err == nil {
		events := os.NewFile(uintptr(fd), "inotify")
		defer events.Close()
		go f.readInotifyEvents(events, changed)
	}
	for done := (sourceChangeCounters{}); ctx.Err() == nil; {
		pause, began := pollInterval, time.Now()
		if err == nil && f.addInotifyWatches(fd) {
			pause = rescanInterval
		}
		if now := f.currentVersion(); now != done && update(now.machine != done.machine) {
			done = now
			f.removeUnusedFiles(now.all)
		}
		wait.Rest(ctx, began)
		wait.For(ctx, pause, changed)
	}
}

func (f *Files) currentVersion() sourceChangeCounters {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reloadSourceFiles()
	return f.version
}

// addInotifyWatches adds inotify watches for the files that are currently at the source paths, and reports whether that worked.
func (f *Files) addInotifyWatches(fd int) bool {
	_, _ = unix.InotifyAddWatch(fd, NSSwitchPath, fileEvents) // ignore the error, because the machine may have no nsswitch.conf
	ok := true
	for path, events := range map[string]uint32{filepath.Dir(Path): dirEvents, f.dir: dirEvents, Path: fileEvents} {
		_, err := unix.InotifyAddWatch(fd, path, events)
		ok = ok && err == nil
	}
	return ok
}

func (f *Files) readInotifyEvents(events *os.File, changed chan<- struct{}) {
	const header, lengthAt = unix.SizeofInotifyEvent, 12
	buf := make([]byte, 4096)
	for n, err := events.Read(buf); err == nil; n, err = events.Read(buf) {
		for rest := buf[:n]; len(rest) >= header; {
			end := header + binary.NativeEndian.Uint32(rest[lengthAt:])
			if f.forceSourceReload(unix.ByteSliceToString(rest[header:end])) {
				wait.Wake(changed)
			}
			rest = rest[end:]
		}
	}
}

// forceSourceReload forces the named source file, or all for "", to be re-read. File stamps alone can miss two changes within one clock tick.
func (f *Files) forceSourceReload(name string) (found bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range []*cachedSourceFile{&f.machine, &f.nsswitch, &f.table} {
		if name == "" || name == filepath.Base(s.path) {
			s.fresh, found = false, true
		}
	}
	return found
}
