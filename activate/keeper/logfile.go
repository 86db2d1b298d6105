package keeper

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
)

const (
	logFiles       = 8       // files kept, the current one included; the readers of every release look for as many
	logBufferSize  = 1 << 20 // bytes of one stream waiting for the disk
	reserveLogSize = 1 << 20 // bytes of all files, on a disk that has no more room for housekeeping
)

// logFile is one rotated log. Appending never waits for the disk: a goroutine writes in the background, and ends when the buffer is empty.
type logFile struct {
	path  string // of the newest file
	files int    // limits, fixed
	room  int
	write func(*os.File, []byte) (int, error)

	allowance atomic.Pointer[logs.Allowance] // with its defaults

	mu      sync.Mutex // guards what follows
	buf     []byte
	held    map[byte]int  // bytes of each stream in buf: none takes the room of another
	idle    chan struct{} // closed when the writer ends; nil when none runs
	emptied chan struct{} // closed when the writer takes buf; nil when nobody waits for that
	lost    uint64        // lines that the disk refused, not yet noted
	lostAll uint64

	// Owned by the writer, one at a time.
	f    *os.File
	used int64
}

func newLogFile(path string) *logFile {
	l := &logFile{path: path, files: logFiles, room: logBufferSize, write: (*os.File).Write, held: map[byte]int{}}
	l.allow(logs.Allowance{})
	return l
}

func (l *logFile) allow(a logs.Allowance) { l.allowance.Store(new(a.WithDefaults())) }

// awaitRoom waits until the writer has taken what a stream has in the buffer, at most patience.
func (l *logFile) awaitRoom(stream byte, patience time.Duration) {
	l.mu.Lock()
	if l.held[stream] == 0 {
		l.mu.Unlock()
		return
	}
	if l.emptied == nil {
		l.emptied = make(chan struct{})
	}
	emptied := l.emptied
	l.mu.Unlock()
	wait.For(context.Background(), patience, emptied)
}

// append adds a record to what is to be written, or returns false if the disk is too far behind.
func (l *logFile) append(now time.Time, stream byte, cut bool, text []byte) bool {
	return l.appendTo(stream, now, stream, cut, text)
}

// appendTo is like append, but charges the record to the buffer quota of the stream room.
func (l *logFile) appendTo(room byte, now time.Time, stream byte, cut bool, text []byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := len(l.buf)
	if l.held[room]+len(text)+len(logs.TimeFormat)+5 > l.room {
		return false
	}
	l.buf = logs.Append(l.buf, now, stream, cut, text)
	l.held[room] += len(l.buf) - before
	if l.idle == nil {
		l.idle = make(chan struct{})
		go l.run(l.idle)
	}
	return true
}

// run writes until nothing is left to write.
func (l *logFile) run(done chan struct{}) {
	defer close(done)
	var spare []byte
	for {
		l.mu.Lock()
		if len(l.buf) == 0 {
			l.buf, l.idle = nil, nil
			l.mu.Unlock()
			return
		}
		batch, lost := l.buf, l.lost
		l.buf, l.lost = spare[:0], 0
		clear(l.held)
		if l.emptied != nil {
			close(l.emptied)
			l.emptied = nil
		}
		l.mu.Unlock()
		if lost > 0 && l.put(lostNote(lost)) == 0 {
			lost = 0
		}
		refused := l.put(batch)
		l.mu.Lock()
		l.lost += lost + refused
		l.lostAll += refused
		l.mu.Unlock()
		spare = batch
	}
}

func lostNote(n uint64) []byte {
	return logs.Append(nil, time.Now(), 'k', false, "lost "+strconv.FormatUint(n, 10)+" lines: they could not be written to the log file")
}

// put writes whole records, rotating between them, and returns how many the disk refused.
func (l *logFile) put(batch []byte) (refused uint64) {
	for len(batch) > 0 {
		n, err := l.putPart(batch)
		if err != nil {
			refused += uint64(bytes.Count(batch[:n], []byte("\n")))
		}
		batch = batch[n:]
	}
	return refused
}

// putPart writes as many records as fit the current file and returns how many bytes it has dealt with, written or not.
func (l *logFile) putPart(batch []byte) (int, error) {
	if err := l.open(); err != nil {
		return len(batch), err
	}
	size := l.allowance.Load().Size
	if l.inReserve() {
		size = min(size, reserveLogSize)
	}
	n := fitting(batch, size/int64(l.files)-l.used)
	if n == 0 && l.used > 0 {
		if err := l.rotate(); err != nil {
			return len(batch), err
		}
		return 0, nil
	}
	if n == 0 {
		n = bytes.IndexByte(batch, '\n') + 1
	}
	w, err := l.write(l.f, batch[:n])
	if err != nil && w > 0 {
		_ = l.f.Truncate(l.used) // no torn record: the count says what is missing
		w = 0
	}
	l.used += int64(w)
	return n, err
}

// inReserve reports whether only the services' part of the disk is left. Smaller files then push out the older ones.
func (l *logFile) inReserve() bool {
	var fs unix.Statfs_t
	return unix.Statfs(l.path, &fs) == nil && budget.Disk{Size: int64(fs.Blocks) * fs.Bsize, Free: int64(fs.Bavail) * fs.Bsize}.Left() < 0
}

// fitting returns the length of the longest run of whole records of b within limit bytes.
func fitting(b []byte, limit int64) int {
	if int64(len(b)) <= limit {
		return len(b)
	}
	return bytes.LastIndexByte(b[:max(limit, 0)], '\n') + 1
}

// open opens the newest file, ending a record that a crash has torn.
func (l *logFile) open() error {
	if l.f != nil {
		return nil
	}
	f, err := os.OpenFile(l.path, os.O_RDWR|os.O_APPEND|os.O_CREATE|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o640)
	if err != nil {
		return err
	}
	fi, err := f.Stat()
	if err == nil && !fi.Mode().IsRegular() {
		err = fmt.Errorf("open log %q: not a regular file", l.path)
	}
	if err != nil {
		f.Close()
		return err
	}
	l.f, l.used = f, fi.Size()
	last := []byte{'\n'}
	if l.used > 0 {
		_, _ = f.ReadAt(last, l.used-1)
	}
	if last[0] != '\n' {
		n, _ := f.Write([]byte{'\n'})
		l.used += int64(n)
	}
	return nil
}

// rotate renames the files by one and leaves none open. Readers rely on it: once there is a new newest file, nothing
// is written to the older ones.
func (l *logFile) rotate() error {
	l.f.Close()
	l.f = nil
	for i := l.files - 1; i >= 1; i-- {
		err := os.Rename(logs.Rotated(l.path, i-1), logs.Rotated(l.path, i))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	if l.files <= 1 {
		return os.Remove(l.path)
	}
	return nil
}

// sync waits until everything appended so far is written, at most patience.
func (l *logFile) sync(patience time.Duration) {
	l.mu.Lock()
	idle := l.idle
	l.mu.Unlock()
	if idle != nil {
		wait.For(context.Background(), patience, idle)
	}
}

// close closes the file. The caller makes sure that nothing is appended any more.
func (l *logFile) close() {
	l.sync(time.Second)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.idle == nil && l.f != nil {
		l.f.Close()
		l.f = nil
	}
}

func (l *logFile) lostLines() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lostAll
}
