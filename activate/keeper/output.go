package keeper

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
)

const (
	readSize  = 64 << 10    // bytes read from a pipe at once
	dropNotes = time.Second // how soon a note about dropped lines is written when nothing else is
	// lineWithin is how long the keeper waits for a newline before it writes a partial line.
	lineWithin = time.Second
)

// readBuffers are shared: a service that says nothing holds none.
var readBuffers = sync.Pool{New: func() any { b := make([]byte, readSize); return &b }}

// output copies the output of one start from its two pipes to its log.
type output struct {
	log      *logFile
	discards bool // the program's own lines are not kept
	pumps    sync.WaitGroup
	ends     [2]*os.File // read ends of stdout and stderr
	cut      [2]splitter // the unfinished line of each

	mu      sync.Mutex // guards what follows; taken before log's
	streams [2]stream
	dropped uint64 // dropped in all
	note    *time.Timer
	closing bool // the pipes are given up
}

// stream is stdout or stderr. Each has its own buffer and rate limit, so a flood on one drops no lines of the other.
type stream struct {
	pending uint64 // dropped and not yet noted in the log
	bucket  bucket // owned by the reader of its pipe
}

// streamNames are those of the streams, as in the log and for people.
var streamNames = [2]struct {
	letter byte
	name   string
}{{'o', "stdout"}, {'e', "stderr"}}

func newOutput(log *logFile) *output {
	o, a := &output{log: log}, log.allowance.Load()
	for i := range o.streams {
		o.streams[i].bucket = newBucket(float64(a.Rate), float64(a.Burst), time.Now())
	}
	return o
}

// pipe makes the pipe for stream i (0 stdout, 1 stderr) and returns the write end, which the caller closes. The pipe
// belongs to user, so that a program can open /dev/stdout by name.
func (o *output) pipe(i int, user *User) (*os.File, error) {
	var p [2]int
	if err := unix.Pipe2(p[:], unix.O_CLOEXEC); err != nil {
		return nil, fmt.Errorf("make pipe: %w", err)
	}
	// Only the read end: a service expects its stdout to block.
	_ = unix.SetNonblock(p[0], true)
	if user != nil {
		_ = unix.Fchown(p[1], int(user.UID), int(user.GID))
	}
	o.ends[i] = os.NewFile(uintptr(p[0]), "output")
	return os.NewFile(uintptr(p[1]), "output"), nil
}

// pump starts reading both pipes.
func (o *output) pump() {
	for i := range o.streams {
		o.pumps.Go(func() { o.read(i) })
	}
}

// read reads the pipe of stream i until EOF. It counts the lines that the log cannot take.
// Text without a newline for a while, such as a prompt or a progress bar, is written as a piece of its line.
func (o *output) read(i int) {
	s := &o.cut[i]
	now := time.Now()
	emit := func(text []byte, cut bool) bool { return o.line(now, i, cut, text) }
	for o.patient(i, len(s.partial) > 0) {
		err := readSome(o.ends[i], func(b []byte) {
			now = time.Now()
			o.skip(i, s.feed(b, emit))
		})
		if errors.Is(err, os.ErrDeadlineExceeded) {
			now = time.Now()
			still.RLock()
			s.flush(emit)
			still.RUnlock()
		} else if err != nil {
			break
		}
	}
	now = time.Now()
	s.end(emit)
}

// still is read-locked from the moment that data are read from a descriptor until they are stored. So the holder of the
// write lock knows that no data are in transit. It is global because a process has one keeper.
var still sync.RWMutex

// patient sets the deadline for the next read of stream i: lineWithin if a line is unfinished, else none. It returns
// false once the pipes are given up.
func (o *output) patient(i int, unfinished bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closing {
		return false
	}
	var until time.Time
	if unfinished {
		until = time.Now().Add(lineWithin)
	}
	_ = o.ends[i].SetReadDeadline(until)
	return true
}

// readSome waits until f has data and hands it over in a shared buffer. The wait itself holds no buffer.
func readSome(f syscall.Conn, take func([]byte)) error { return readBy(f, unix.Read, take) }

// readBy is readSome with another system call.
func readBy(f syscall.Conn, read func(fd int, buf []byte) (int, error), take func([]byte)) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Read(func(fd uintptr) bool {
		still.RLock()
		defer still.RUnlock()
		buf := readBuffers.Get().(*[]byte)
		defer readBuffers.Put(buf)
		n, err := read(int(fd), *buf)
		switch {
		case errors.Is(err, unix.EAGAIN):
			return false
		case errors.Is(err, unix.EINTR):
		case err != nil:
			failed = err
		case n == 0:
			failed = io.EOF
		default:
			take((*buf)[:n])
		}
		return true
	})
	return errors.Join(failed, err)
}

// line writes one record of stream i, or counts it and returns false.
func (o *output) line(now time.Time, i int, cut bool, text []byte) bool {
	if o.discards {
		return true
	}
	s, a := &o.streams[i], o.log.allowance.Load()
	s.bucket.resize(float64(a.Rate), float64(a.Burst))
	if !a.LimitsRate() || s.bucket.take(now) {
		for again := true; again; again = o.log.awaitRoom(streamNames[i].letter) {
			if o.log.append(now, streamNames[i].letter, cut, text) {
				return true
			}
		}
	}
	o.skip(i, 1)
	return false
}

// skip counts n lines that are not written.
func (o *output) skip(i, n int) {
	if n > 0 {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.drop(i, n)
	}
}

// drop counts n lines and sees to it that a note follows soon. Called with mu held.
func (o *output) drop(i, n int) {
	o.streams[i].pending += uint64(n)
	o.dropped += uint64(n)
	if o.note == nil {
		o.note = time.AfterFunc(dropNotes, o.noteNow)
	}
}

// flushNote writes the note about dropped lines of stream i if there is one to write; false if the log has no room for it.
// Called with mu held.
func (o *output) flushNote(now time.Time, i int) bool {
	s := &o.streams[i]
	if s.pending == 0 {
		return true
	}
	why := "the disk is too slow"
	if a := o.log.allowance.Load(); a.LimitsRate() {
		why = fmt.Sprintf("more than %d a second after a burst of %d (isonomia agent --service-log-rate, --service-log-burst), or %s", a.Rate, a.Burst, why)
	}
	text := fmt.Appendf(nil, "dropped %d lines of %s: %s", s.pending, streamNames[i].name, why)
	if !o.log.appendTo(streamNames[i].letter, now, 'k', false, text) {
		return false
	}
	s.pending = 0
	return true
}

// flushNotes writes the notes of both streams. Called with mu held.
func (o *output) flushNotes(now time.Time) bool {
	if o.note != nil {
		o.note.Stop()
		o.note = nil
	}
	first := o.flushNote(now, 0)
	return o.flushNote(now, 1) && first
}

func (o *output) noteNow() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.note = nil
	if !o.flushNotes(time.Now()) {
		o.note = time.AfterFunc(dropNotes, o.noteNow)
	}
}

// say writes a record of the keeper's own; it is not rate limited.
func (o *output) say(format string, a ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	o.flushNotes(now)
	text := bytes.ReplaceAll(fmt.Appendf(nil, format, a...), []byte("\n"), []byte(" "))
	o.log.append(now, 'k', false, text[:min(len(text), logs.MaxLine)])
}

// drain waits at most patience for EOF on both pipes, and closes them. A process outside the family may still hold a write end.
func (o *output) drain(patience time.Duration) {
	late := time.AfterFunc(patience, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.closing = true
		for _, f := range o.ends {
			_ = f.SetReadDeadline(time.Now())
		}
	})
	o.pumps.Wait()
	late.Stop()
	for _, f := range o.ends {
		f.Close()
	}
}

// finish writes the last note and waits until the log is on disk, at most patience.
func (o *output) finish(patience time.Duration) {
	o.mu.Lock()
	o.flushNotes(time.Now())
	o.mu.Unlock()
	o.log.sync(patience)
}

// lost returns how many lines of this start are not in the log.
func (o *output) lost() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.dropped
}
