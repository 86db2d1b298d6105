package logs

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// Missed says how many lines were deleted before a Cursor had read them.
type Missed struct {
	Lines uint64
	// AndMore says that records have come and gone unseen, so that their lines could not be counted.
	AndMore bool
}

func (m Missed) String() string {
	switch {
	case m.Lines == 0:
		return "an unknown number of log lines"
	case m.AndMore:
		return fmt.Sprintf("at least %d log lines", m.Lines)
	}
	return fmt.Sprintf("%d log lines", m.Lines)
}

// followEvery is how often a followed log is polled.
const followEvery = 100 * time.Millisecond

// Follow yields the records of the log at path after a position, also those that are written later, until ctx ends. In the place of
// records that rotation has deleted unread, it yields a note.
func Follow(ctx context.Context, path string, after Position) iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		c := NewCursor(path, after)
		defer c.Close()
		for ctx.Err() == nil {
			l, err := c.Next()
			if errors.Is(err, io.EOF) {
				if err = c.Refresh(); err == nil {
					l, err = c.Next()
				}
			}
			if errors.Is(err, io.EOF) {
				wait.For(ctx, followEvery)
				continue
			}
			if m := c.TakeMissed(); m != (Missed{}) && err == nil &&
				!yield(Line{Time: l.Time, Stream: 'k', Text: m.String() + " are missing, because the log has reached its size limit", End: l.End - 1}, nil) {
				return
			}
			if !yield(l, err) || err != nil {
				return
			}
		}
	}
}

// Held are records that the keeper has in its memory, because the disk is full or nearly so.
type Held struct {
	// After is the position after which the keeper has all records.
	After Position `json:"after"`
	// Text has some of them, in the format of a file. It begins with a mark.
	Text []byte `json:"text,omitempty"`
}

// heldEvery is how often a cursor asks for held records while the files do not change and the keeper has had none.
const heldEvery = time.Second

// Cursor reads a log for a reader that may fall far behind, and counts what that reader misses. It holds the files open, so it can
// still count the lines of a file that has been deleted.
type Cursor struct {
	// AskKeeper returns the first held records after a position. If it is nil, only the files are read.
	AskKeeper func(after Position) Held

	path   string
	last   Position
	missed Missed

	files  files
	index  int // of the file that is being read
	in     *bufio.Reader
	offset int64    // of the next line in that file
	at     Position // of that line

	held    Held // what is left of it
	heldAt  Position
	askNext time.Time
}

// NewCursor returns a cursor on the log at path, which need not exist yet.
func NewCursor(path string, after Position) *Cursor {
	return &Cursor{path: path, last: after, in: bufio.NewReaderSize(nil, 4*MaxLine)}
}

// Position returns the place after the record that Next returned last.
func (c *Cursor) Position() Position { return c.last }

// Close closes the files.
func (c *Cursor) Close() { c.files.close() }

// TakeMissed returns what was missed since the last call.
func (c *Cursor) TakeMissed() (m Missed) {
	m, c.missed = c.missed, Missed{}
	return m
}

// Refresh opens the files that are new, and lets go of those that rotation has deleted. A reader that waits calls it from time to time.
func (c *Cursor) Refresh() error {
	isRotated := c.isRotated()
	if c.AskKeeper != nil && len(c.held.Text) == 0 && (isRotated || time.Now().After(c.askNext)) {
		if c.held = c.AskKeeper(c.last); len(c.held.Text) == 0 {
			c.askNext = time.Now().Add(heldEvery)
		}
		isRotated = c.isRotated() // the files must have all that precedes the held records
	}
	if !isRotated {
		return nil
	}
	present, err := openFiles(c.path, c.files)
	if err != nil || len(present) == 0 {
		return err
	}
	if len(c.held.Text) == 0 {
		c.last = c.last.In(present.end())
	}
	if len(c.held.Text) == 0 || c.last < c.held.After {
		c.countDeleted(present)
	}
	c.files.close()
	c.files = present
	c.seek(c.last)
	return nil
}

func (c *Cursor) isRotated() bool {
	if len(c.files) == 0 {
		return true
	}
	newest, err := c.files[len(c.files)-1].Stat()
	now, nowErr := os.Stat(c.path)
	return err != nil || nowErr != nil || !os.SameFile(newest, now)
}

// countDeleted counts the unread lines that the cursor's files have, and the present ones lack.
func (c *Cursor) countDeleted(present files) {
	whole := present.whole()
	if len(whole) == 0 || c.last >= whole[0].start {
		return
	}
	seen := max(c.last, c.files.end())
	c.missed.AndMore = c.missed.AndMore || present.hasLost(seen)
	if len(c.files) > 0 && isDeleted(c.files.whole()) {
		until := min(seen, whole[0].start)
		if len(c.held.Text) > 0 {
			until = min(until, c.held.After)
		}
		before := c.files.countLines(c.last, until)
		c.missed.Lines += before - min(before, present.countLines(c.last, until))
	}
}

// isDeleted reports whether the oldest of the files is deleted.
func isDeleted(all files) bool {
	var st unix.Stat_t
	return len(all) > 0 && unix.Fstat(int(all[0].Fd()), &st) == nil && st.Nlink == 0
}

func (all files) countLines(after, until Position) (lines uint64) {
	c := NewCursor("", after)
	c.files = all
	for c.seek(after); ; {
		record, err := c.nextOnDisk()
		if err != nil || c.at > until {
			return lines
		}
		if c.at > after && StreamOf(record) != 'k' && record[len(TimeFormat)+2] != '+' {
			lines++
		}
	}
}

// seek goes to a place shortly before the first record that ends after p.
func (c *Cursor) seek(p Position) {
	i := len(c.files) - 1
	for i > 0 && c.files[i].start > p {
		i--
	}
	c.goTo(i, c.files[i].offsetBefore(p))
}

func (c *Cursor) goTo(index int, offset int64) {
	c.index = index
	c.rewind(offset, c.files[index].positionAt(offset))
}

func (c *Cursor) rewind(offset int64, at Position) {
	c.offset, c.at = offset, at
	c.in.Reset(io.NewSectionReader(c.files[c.index], offset, math.MaxInt64-offset))
}

// nextOnDisk returns the next line of the files that looks like a record, with its newline. It is valid until the next call.
func (c *Cursor) nextOnDisk() ([]byte, error) {
	for offset, at := c.offset, c.at; len(c.files) > 0; {
		line, err := c.in.ReadSlice('\n')
		c.offset, c.at = c.offset+int64(len(line)), c.at.advance(line)
		hasNewer := c.index+1 < len(c.files)
		switch {
		case hasNewer && (errors.Is(err, io.EOF) || c.files[c.index].isSpared && c.at > c.files[c.index+1].start): // records are spared before their file is deleted
			c.goTo(c.index+1, 0)
			offset, at = c.offset, c.at
		case errors.Is(err, bufio.ErrBufferFull):
		case err != nil: // the record is still being written, and a writer takes a mark back if the disk refuses what follows
			c.rewind(offset, at)
			return nil, err
		case StreamOf(line) != 0:
			return line, nil
		}
	}
	return nil, io.EOF
}

// Next returns the next record that Refresh has found. io.EOF: there is none yet.
func (c *Cursor) Next() (Line, error) {
	for {
		isHeld := len(c.held.Text) > 0 && c.last >= c.held.After
		var record []byte
		var end Position
		if isHeld {
			record, end = c.nextHeld()
		} else {
			var err error
			record, err = c.nextOnDisk()
			if end = c.at; len(c.held.Text) > 0 && (err != nil || end > c.held.After) { // what lies between is neither on the disk nor held
				c.last, c.missed.AndMore = c.held.After, true
				continue
			}
			if err != nil {
				return Line{}, err
			}
		}
		l, ok := Parse(bytes.TrimSuffix(record, []byte("\n")))
		if ok = ok && end > c.last; ok {
			l.End, c.last = end, end
		}
		if isHeld && len(c.held.Text) == 0 { // the files may lack what follows, so the keeper is asked first
			c.askNext = time.Time{}
			_ = c.Refresh() // the reader's own call reports an error that lasts
			if len(c.files) > 0 {
				c.seek(c.last)
			}
		}
		if ok {
			return l, nil
		}
	}
}

func (c *Cursor) nextHeld() (line []byte, end Position) {
	n := cmp.Or(bytes.IndexByte(c.held.Text, '\n')+1, len(c.held.Text))
	line, c.held.Text = c.held.Text[:n], c.held.Text[n:]
	c.heldAt = c.heldAt.advance(line)
	return line, c.heldAt
}
