package keeper

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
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
	// The records that logs.Spare saves get this part of a log's size. They pass through memory, so they have a limit of their own too.
	sparedPart    = 16
	maxSparedSize = 8 << 20
	// diskPatience is how long output waits for the disk to take one buffer. A flood loses no line on an ordinary disk, and a slower one stops no service.
	diskPatience = 2 * time.Second
	// diskRetryPause is how soon the records that the disk has refused are offered again.
	diskRetryPause = time.Second
	// heldAfterShortage is how long a driver has to read written records from memory. The rotation that deletes them also ends the shortage.
	heldAfterShortage = time.Minute
)

// logFile is one rotated log. Appending never waits for the disk: a goroutine writes in the background, and ends when the buffer is empty.
type logFile struct {
	path  string // of the newest file
	files int    // limits, fixed
	room  int
	write func(*os.File, []byte) (int, error)

	allowance   atomic.Pointer[logs.Allowance] // with its defaults
	isSent      atomic.Bool                    // a log driver reads it
	sparedSteps atomic.Uint64                  // grows during logs.Spare, whose time depends on the size of the log and not on the disk
	isTooSlow   atomic.Bool                    // the disk has used up diskPatience, and has not written a buffer in less time since
	onSettled   func()                         // called when a writer ends, and nothing is held in memory; may be nil

	mu       sync.Mutex // guards what follows
	buf      []byte
	buffered [256]int      // bytes of each stream in buf: none takes the room of another
	idle     chan struct{} // closed when the writer ends; nil when none runs
	emptied  chan struct{} // closed when the writer takes buf; nil when nobody waits for that
	stamp    []byte        // stampAt as text: formatting it for each record would take most of a flood's time
	stampAt  int64
	retry    *time.Timer
	held     heldRecords

	// Owned by the writer, one at a time.
	f        *os.File
	used     int64
	markedAt int64         // the offset of the last mark in f
	onDisk   logs.Position // the end of f; zero if that is unknown
	lead     int           // how many more bytes stdout has written to f than stderr
	shortAt  time.Time     // when the disk was last found nearly full
	text     []byte
}

func newLogFile(path string) *logFile {
	l := &logFile{path: path, files: logFiles, room: logBufferSize, write: (*os.File).Write}
	l.allow(logs.Allowance{})
	return l
}

func (l *logFile) allow(a logs.Allowance) { l.allowance.Store(new(a.WithDefaults())) }

// awaitRoom waits until the writer has taken what a stream has in the buffer. It returns false if the disk is too slow.
func (l *logFile) awaitRoom(stream byte) bool {
	steps := l.sparedSteps.Load()
	if l.isTooSlow.Load() {
		return false
	}
	l.mu.Lock()
	if l.buffered[stream] == 0 {
		l.mu.Unlock()
		return true
	}
	if l.emptied == nil {
		l.emptied = make(chan struct{})
	}
	emptied := l.emptied
	l.mu.Unlock()
	select {
	case <-emptied:
	case <-time.After(diskPatience):
		l.isTooSlow.Store(l.sparedSteps.Load() == steps)
	}
	return true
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
	if l.buffered[room]+len(text)+len(logs.TimeFormat)+5 > l.room {
		return false
	}
	if l.stamp == nil || now.UnixMilli() != l.stampAt {
		l.stamp, l.stampAt = now.UTC().AppendFormat(l.stamp[:0], logs.TimeFormat), now.UnixMilli()
	}
	if cap(l.buf)-before < 2*logs.MaxLine {
		l.buf = slices.Grow(l.buf, before) // append grows a large buffer in small steps
	}
	l.buf = logs.AppendAfterTime(append(l.buf, l.stamp...), stream, cut, text)
	l.buffered[room] += len(l.buf) - before
	l.startWriter()
	return true
}

// startWriter is called with mu held.
func (l *logFile) startWriter() {
	if l.idle == nil {
		l.idle = make(chan struct{})
		go l.run(l.idle)
	}
}

// run writes until nothing is left to write, or the disk refuses it.
func (l *logFile) run(done chan struct{}) {
	if l.held.next == 0 {
		end := logs.End(l.path)
		l.mu.Lock()
		l.held.after, l.held.next = end, logs.StartAfter(end)
		l.mu.Unlock()
	}
	l.mu.Lock()
	wasHolding := l.held.size > 0
	for again := true; again; again = len(l.buf) > 0 {
		l.held.add(l.buf)
		l.buf, l.buffered = nil, [256]int{}
		if l.emptied != nil {
			close(l.emptied)
			l.emptied = nil
		}
		l.mu.Unlock()
		began := time.Now()
		if l.writeHeld(); time.Since(began) < diskPatience {
			l.isTooSlow.Store(false)
		}
		l.mu.Lock()
	}
	isHolding := l.held.size > 0
	if isHolding || wasHolding {
		l.closeFile() // the log may outlive its users, who would have closed it
	}
	if l.idle, l.text = nil, nil; isHolding && l.retry == nil {
		l.retry = time.AfterFunc(diskRetryPause, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.retry = nil
			l.startWriter()
		})
	}
	l.mu.Unlock()
	if close(done); !isHolding && l.onSettled != nil {
		l.onSettled()
	}
}

// writeHeld writes the held records until the disk refuses one, and lets go of those that are no longer needed.
func (l *logFile) writeHeld() {
	for err := error(nil); ; {
		size := l.allowance.Load().Size
		if l.inReserve() {
			size, l.shortAt = min(size, reserveLogSize), time.Now()
		}
		l.mu.Lock()
		part, isNote := l.held.nextToWrite()
		if len(part.records) == 0 || err != nil {
			l.held.trim(l.isSent.Load() && time.Since(l.shortAt) < heldAfterShortage, errors.Is(err, os.ErrNotExist))
			l.mu.Unlock()
			return
		}
		l.mu.Unlock()
		var n int
		n, err = l.putPart(part, size)
		l.mu.Lock()
		l.held.wrote(n, isNote)
		l.mu.Unlock()
	}
}

// putPart writes as many records as fit the current file of a log of this size, and returns their length.
func (l *logFile) putPart(part recordRun, size int64) (int, error) {
	if err := l.open(); err != nil {
		return 0, err
	}
	l.text = l.text[:0]
	if part.start != l.onDisk || l.used-l.markedAt >= logs.MarkEvery {
		l.text = logs.AppendMark(l.text, part.start)
	}
	mark, spared := len(l.text), min(size/sparedPart, maxSparedSize)
	n := fitting(part.records, (size-spared)/int64(l.files)-l.used-int64(mark))
	if n == 0 && l.used > 0 {
		return 0, l.rotate(spared)
	}
	l.text = append(l.text, part.records[:cmp.Or(n, bytes.IndexByte(part.records, '\n')+1)]...)
	w, err := l.write(l.f, l.text)
	if err != nil {
		if w = fitting(l.text, int64(w)); w <= mark {
			_ = l.f.Truncate(l.used) // no torn record: it is written again
			return 0, err
		}
		_ = l.f.Truncate(l.used + int64(w))
	}
	if mark > 0 {
		l.markedAt = l.used
	}
	for record := range bytes.Lines(l.text[mark:w]) {
		switch logs.StreamOf(record) {
		case 'o':
			l.lead += len(record)
		case 'e':
			l.lead -= len(record)
		}
	}
	l.used, l.onDisk = l.used+int64(w), part.start+logs.Position(w-mark)
	return w - mark, err
}

// inReserve reports whether only the services' part of the disk is left. Smaller files then push out the older ones.
func (l *logFile) inReserve() bool {
	var fs unix.Statfs_t
	return unix.Statfs(filepath.Dir(l.path), &fs) == nil && budget.Disk{Size: int64(fs.Blocks) * fs.Bsize, Free: int64(fs.Bavail) * fs.Bsize}.Left() < 0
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
func (l *logFile) rotate(spared int64) error {
	l.closeFile()
	flooding := byte('o')
	if l.lead < 0 {
		flooding = 'e'
	}
	l.lead = 0
	_ = logs.Spare(l.path, flooding, spared, func() { l.sparedSteps.Add(1) }) // on a full disk, the new records come first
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
	if l.idle == nil {
		l.closeFile()
	}
}

func (l *logFile) closeFile() {
	l.f.Close() // a nil file gives an error
	l.f, l.onDisk = nil, 0
}

// holdsRecords reports whether records are in memory that the disk has refused, or that a log driver has yet to read.
func (l *logFile) holdsRecords() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.held.size > 0
}

func (l *logFile) lostLines() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.held.lostAll
}
