package logs

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"math"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// Position is the place after a record. It stays valid when files are renamed or copied. With only a Time, it is before the first newer record.
type Position struct {
	Time   time.Time `json:"time"`
	Offset int64     `json:"offset,omitempty"` // at which the record begins in its file
	Length int       `json:"length,omitempty"`
	Sum    uint32    `json:"sum,omitempty"`
}

func (p Position) isIn(f *os.File) bool {
	if p.Length <= 0 || p.Length > 2*MaxLine {
		return false
	}
	record := make([]byte, p.Length)
	_, err := f.ReadAt(record, p.Offset)
	return err == nil && crc32.ChecksumIEEE(record) == p.Sum
}

// Missed says how many lines were deleted before a Cursor had read them.
type Missed struct {
	Lines uint64
	// AndMore says that whole files have come and gone unseen, so that their lines could not be counted.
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

// Follow yields the records of the log at path that are newer than after, also those that are written later, until ctx ends. In the place of
// records that rotation has deleted unread, it yields a note.
func Follow(ctx context.Context, path string, after time.Time) iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		c := NewCursor(path, Position{Time: after})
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
			if m := c.TakeMissed(); m != (Missed{}) && !yield(Line{Time: l.Time, Stream: 'k', Text: m.String() + " are missing, because the log has reached its size limit"}, nil) {
				return
			}
			if !yield(l, err) || err != nil {
				return
			}
		}
	}
}

// Cursor reads a log for a reader that may fall far behind, and counts what that reader misses. It holds the unread files open, so it can
// still count the lines of a file that has been deleted.
type Cursor struct {
	path  string
	last  Position
	files []*os.File // the oldest first; the first is being read
	in    *bufio.Reader
	next  int64 // offset of the next record in files[0]
	skips bool  // the position was not found, so records are passed over until one is newer
	// mayHaveGap says that files may be missing before the next record.
	mayHaveGap bool
	missed     Missed
}

// NewCursor returns a cursor on the log at path, which need not exist yet.
func NewCursor(path string, at Position) *Cursor {
	return &Cursor{path: path, last: at, in: bufio.NewReaderSize(nil, 4*MaxLine)}
}

// Position returns the place after the record that Next returned last.
func (c *Cursor) Position() Position { return c.last }

// Close closes the files.
func (c *Cursor) Close() { closeAll(c.files) }

// TakeMissed returns what was missed since the last call.
func (c *Cursor) TakeMissed() (m Missed) {
	m, c.missed = c.missed, Missed{}
	return m
}

// Refresh opens the files that are new, and lets go of those that rotation has deleted. A reader that waits calls it from time to time.
func (c *Cursor) Refresh() error {
	if len(c.files) > 0 {
		newest, err := c.files[len(c.files)-1].Stat()
		if now, nowErr := os.Stat(c.path); err == nil && nowErr == nil && os.SameFile(newest, now) {
			return nil
		}
	}
	present, err := openRotated(c.path)
	if err != nil || len(present) == 0 {
		return err
	}
	slices.Reverse(present)
	if len(c.files) == 0 {
		c.begin(present)
		return nil
	}
	known := slices.IndexFunc(present, func(f *os.File) bool { return sameFile(f, c.files[len(c.files)-1]) })
	if known < 0 && !isDeleted(c.files[len(c.files)-1]) { // it was renamed between two looks
		closeAll(present)
		return nil
	}
	c.missed.AndMore = c.missed.AndMore || known < 0 && len(present) >= mostFiles-1
	closeAll(present[:known+1])
	c.files = append(c.files, present[known+1:]...)
	for len(c.files) > 1 && isDeleted(c.files[0]) {
		c.missed.Lines += c.countUnread()
		c.leaveFile()
	}
	return nil
}

func isDeleted(f *os.File) bool {
	var st unix.Stat_t
	return unix.Fstat(int(f.Fd()), &st) == nil && st.Nlink == 0
}

// begin finds the position among the files of the log.
func (c *Cursor) begin(files []*os.File) {
	first := slices.IndexFunc(files, c.last.isIn)
	offset := c.last.Offset + int64(c.last.Length)
	if c.skips = first < 0; c.skips {
		first = 0
		for first < len(files)-1 && isOlder(files[first+1], 0, c.last.Time) {
			first++
		}
		offset = offsetBefore(files[first], c.last.Time)
		c.mayHaveGap = len(files) >= mostFiles-1 && first == 0
	}
	closeAll(files[:first])
	c.files = files[first:]
	c.seek(offset)
}

// isOlder reports whether the record at an offset is older than t.
func isOlder(f *os.File, offset int64, t time.Time) bool {
	text := make([]byte, len(TimeFormat))
	_, _ = f.ReadAt(text, offset) // what is missing does not parse
	at, err := time.Parse(TimeFormat, string(text))
	return err == nil && at.Before(t)
}

// offsetBefore finds by bisection a record shortly before the first one that is not older than t, or else the beginning of the file.
func offsetBefore(f *os.File, t time.Time) (low int64) {
	high, _ := f.Seek(0, io.SeekEnd) // after an error the search is empty
	window := make([]byte, 2*MaxLine)
	for high-low > 4*int64(len(window)) {
		middle := (low + high) / 2
		n, _ := f.ReadAt(window, middle)
		if end := bytes.IndexByte(window[:n], '\n'); end >= 0 && isOlder(f, middle+int64(end)+1, t) {
			low = middle + int64(end) + 1
		} else {
			high = middle
		}
	}
	return low
}

func (c *Cursor) seek(offset int64) {
	c.next = offset
	c.in.Reset(io.NewSectionReader(c.files[0], offset, math.MaxInt64-offset))
}

func (c *Cursor) leaveFile() {
	c.files[0].Close()
	c.files = c.files[1:]
	c.seek(0)
}

func (c *Cursor) countUnread() (lines uint64) {
	for {
		record, err := c.in.ReadSlice('\n')
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return lines
		}
		if l, ok := Parse(bytes.TrimSuffix(record, []byte("\n"))); ok && l.Stream != 'k' && !l.Cut {
			lines++
		}
	}
}

// Next returns the next record of the files that Refresh has found. io.EOF: there is none yet.
func (c *Cursor) Next() (Line, error) {
	for len(c.files) > 0 {
		record, err := c.in.ReadSlice('\n')
		switch {
		case errors.Is(err, io.EOF) && len(c.files) > 1:
			c.leaveFile()
			continue
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			c.seek(c.next) // the record is still being written
			return Line{}, err
		}
		offset := c.next
		c.next += int64(len(record))
		l, ok := Parse(bytes.TrimSuffix(record, []byte("\n")))
		if !ok {
			continue
		}
		c.skips = c.skips && !l.Time.After(c.last.Time)
		c.missed.AndMore = c.missed.AndMore || c.mayHaveGap && !c.skips
		if c.mayHaveGap = false; !c.skips {
			c.last = Position{Time: l.Time, Offset: offset, Length: len(record), Sum: crc32.ChecksumIEEE(record)}
			return l, nil
		}
	}
	return Line{}, io.EOF
}
