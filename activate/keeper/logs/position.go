package logs

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"sort"
	"strconv"
	"time"
)

// Position is a place between two records of a log. It grows by the length of each record, whatever the clock does, and stays valid
// when files are rotated or copied. Zero is before all records. A mark, which is the line "@POSITION", states the position of the next record.
type Position uint64

const (
	// MarkEvery is how many bytes a writer appends before it writes another mark, and the most that it appends at once.
	MarkEvery = 32 << 10
	// reopenGap is how many positions a writer leaves out when it opens a log. After a power cut, readers may hold positions of records
	// that never reached the disk.
	reopenGap = 1 << 34
)

// AppendMark appends the mark for a record that begins at p.
func AppendMark(dst []byte, p Position) []byte {
	return append(strconv.AppendUint(append(dst, '@'), uint64(p), 10), '\n')
}

func parseMark(line []byte) (Position, bool) {
	if len(line) == 0 || line[0] != '@' {
		return 0, false
	}
	p, err := strconv.ParseUint(string(bytes.TrimSuffix(line[1:], []byte("\n"))), 10, 64)
	return Position(p), err == nil
}

// advance returns the position after a line of a file, which ends with its newline.
func (p Position) advance(line []byte) Position {
	if mark, ok := parseMark(line); ok {
		return mark
	}
	return p + Position(len(line))
}

// firstPosition numbers a new log, and a file from a release that wrote no marks. Any number would do for one log. This one is rarely used
// again when a deleted log begins anew.
func firstPosition(at time.Time) Position { return Position(max(at.UnixMilli(), 1)) << 20 }

// End returns the position after the last record of the log at path; zero if it has none.
func End(path string) Position {
	files, _ := openFiles(path, nil) // a log that cannot be read has no records
	defer files.close()
	return files.end()
}

// StartAfter returns the position at which a writer goes on with a log that it has just opened, and that has this end.
func StartAfter(end Position) Position {
	if end == 0 {
		return firstPosition(time.Now())
	}
	return end + reopenGap
}

// In returns p, or zero if p is from an earlier log of the same name as the one that has this end.
func (p Position) In(end Position) Position {
	if p > end+2*reopenGap {
		return 0
	}
	return p
}

// Since returns the position before the first record that is not older than t, or else the log's end. It is for readers that have no position.
func Since(path string, t time.Time) Position {
	c := NewCursor(path, 0)
	defer c.Close()
	_ = c.Refresh() // a log that cannot be read has no records
	for limit := t.UTC().AppendFormat(nil, TimeFormat); ; {
		record, err := c.nextOnDisk()
		if err != nil {
			return c.at
		}
		if bytes.Compare(record, limit) >= 0 {
			return c.at - Position(len(record))
		}
	}
}

// HasLost reports whether rotation has deleted records after p from the log at path.
func HasLost(path string, p Position) bool {
	files, _ := openFiles(path, nil) // a log that cannot be read has no records
	defer files.close()
	return files.hasLost(p)
}

// file is one file of a log, and is not empty.
type file struct {
	*os.File
	start    Position
	hasMarks bool // it begins with one
	isSpared bool // see Spare
}

// positionAt returns the position of the line that begins at an offset.
func (f file) positionAt(offset int64) Position {
	const overlap = 32 // a mark is shorter
	window := make([]byte, min(offset, 2*MarkEvery+MaxLine))
	for end := offset; end > 0; {
		from := max(0, end-int64(len(window)))
		n, _ := f.ReadAt(window[:end-from], from) // what cannot be read has no mark
		for text := window[:n]; len(text) > 0; {
			next := len(text)
			text = text[:bytes.LastIndexByte(text[:next-1], '\n')+1]
			if mark, ok := parseMark(window[len(text):next]); ok && window[next-1] == '\n' && (from == 0 || len(text) > 0) {
				return mark + Position(offset-from-int64(next))
			}
		}
		if from == 0 || !f.hasMarks {
			break
		}
		end = from + overlap // a crash may leave a long run of zeros
	}
	return f.start + Position(offset)
}

// lineBefore returns the offset of the line that has the byte at offset. At the end of the file, that is the end of its last whole line.
func (f file) lineBefore(offset int64) int64 {
	window := make([]byte, 4<<10)
	for offset > 0 {
		from := max(0, offset-int64(len(window)))
		n, _ := f.ReadAt(window[:offset-from], from) // what cannot be read has no line
		if i := bytes.LastIndexByte(window[:n], '\n'); i >= 0 {
			return from + int64(i) + 1
		}
		offset = from
	}
	return 0
}

func (f file) size() int64 {
	size, _ := f.Seek(0, io.SeekEnd) // after an error the file counts as empty
	return size
}

func (f file) end() Position { return f.positionAt(f.lineBefore(f.size())) }

// offsetBefore finds a line shortly before the first record that ends after p.
func (f file) offsetBefore(p Position) int64 {
	steps := sort.Search(int(f.size()/MarkEvery), func(i int) bool { return f.positionAt(f.lineBefore(int64(i+1)*MarkEvery)) > p })
	return f.lineBefore(int64(steps) * MarkEvery)
}

// files are those of one log, the oldest first.
type files []file

// rotatedFiles is how many files a log has besides the one with the spared records.
const rotatedFiles = 8

// openFiles opens the files of a log. Those that are among known keep their positions.
func openFiles(path string, known files) (all files, err error) {
	for i := range rotatedFiles + 1 { // in this order, a rotation may show a file twice, but hides none
		f, err := os.Open(Rotated(path, i))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			all.close()
			return nil, err
		}
		if opened := (file{File: f, isSpared: i == rotatedFiles}); all.index(opened) < 0 && opened.size() > 0 {
			all = slices.Insert(all, 0, opened)
		} else {
			f.Close()
		}
	}
	for i := range all {
		f, head := &all[i], make([]byte, len(TimeFormat))
		_, _ = f.ReadAt(head, 0) // what is missing does not parse
		line, _, _ := bytes.Cut(head, []byte("\n"))
		if f.start, f.hasMarks = parseMark(line); f.hasMarks {
			continue
		}
		if j := known.index(*f); j >= 0 {
			f.start = known[j].start
			continue
		}
		at, _ := time.Parse(TimeFormat, string(head)) // the zero time gives the lowest position
		f.start = max(firstPosition(at), all[:i].whole().end())
	}
	return all, nil
}

// whole returns the files that have all records of their time.
func (all files) whole() files {
	if len(all) > 0 && all[0].isSpared {
		return all[1:]
	}
	return all
}

func (all files) end() Position {
	if len(all) == 0 {
		return 0
	}
	return all[len(all)-1].end()
}

func (all files) hasLost(p Position) bool {
	whole := all.whole()
	if len(whole) == 0 || p >= whole[0].start {
		return false
	}
	return len(all) >= rotatedFiles
}

func (all files) index(f file) int {
	want, err := f.Stat()
	return slices.IndexFunc(all, func(other file) bool {
		got, otherErr := other.Stat()
		return err == nil && otherErr == nil && os.SameFile(want, got)
	})
}

func (all files) close() {
	for _, f := range all {
		f.Close()
	}
}
