package logs

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
)

// Read yields the last records of the log dir/name, or all if tail is 0, oldest first, across its rotated files. It needs no keeper. A log
// that does not exist is empty. Lines that are no records are passed over.
func Read(ctx context.Context, dir, name string, tail int) iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		Tail(Path(dir, name), tail)(func(l Line, err error) bool { return yield(l, err) && ctx.Err() == nil })
	}
}

// Tail yields the last n records of the log at path.
func Tail(path string, n int) iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		r := &logReader{path: path}
		defer r.close()
		err := r.seek(n)
		for err == nil {
			var l Line
			if l, err = r.next(); err == nil && !yield(l, nil) {
				return
			}
		}
		if !errors.Is(err, io.EOF) {
			yield(Line{}, err)
		}
	}
}

// logReader is a place in a rotated log.
type logReader struct {
	path string
	f    *os.File // nil before the first file exists
	in   *bufio.Reader
	part []byte // a record whose end was not there yet
}

func (r *logReader) close() {
	if r.f != nil {
		r.f.Close()
	}
}

// open makes f the file that is read, from offset on.
func (r *logReader) open(f *os.File, offset int64) error {
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		f.Close()
		return err
	}
	r.close()
	r.f, r.in, r.part = f, bufio.NewReaderSize(f, 32<<10), nil
	return nil
}

// seek goes to the start of the last n records; n 0: of the oldest file.
func (r *logReader) seek(n int) error {
	files, err := openRotated(r.path)
	if err != nil || len(files) == 0 {
		return err
	}
	at, offset := len(files)-1, int64(0)
	left := n
	for i := 0; n > 0 && i < len(files); i++ {
		var found int
		if offset, found, err = tailOffset(files[i], left); err != nil {
			break
		}
		if left -= found; left == 0 {
			at = i
			break
		}
	}
	for i, f := range files {
		if i != at {
			f.Close()
		}
	}
	if err != nil {
		files[at].Close()
		return err
	}
	return r.open(files[at], offset)
}

// mostFiles is how many files of a log are looked for.
const mostFiles = 8

// IsFull reports whether the log dir/name has as many files as are kept, so that its oldest lines may have been deleted.
func IsFull(dir, name string) bool {
	_, err := os.Stat(Rotated(Path(dir, name), mostFiles-1))
	return err == nil
}

// openRotated opens the files of a log, the newest first. During a rotation it may see a file twice or see a gap; it skips both.
func openRotated(path string) ([]*os.File, error) {
	var files []*os.File
	for i := range mostFiles {
		f, err := os.Open(Rotated(path, i))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			closeAll(files)
			return nil, err
		}
		if len(files) > 0 && sameFile(f, files[len(files)-1]) {
			f.Close()
			continue
		}
		files = append(files, f)
	}
	return files, nil
}

func sameFile(a, b *os.File) bool {
	fa, err1 := a.Stat()
	fb, err2 := b.Stat()
	return err1 == nil && err2 == nil && os.SameFile(fa, fb)
}

// tailOffset finds where the last n lines of f begin, and how many it found (fewer if the file is shorter).
func tailOffset(f *os.File, n int) (offset int64, found int, err error) {
	end, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return 0, 0, err
	}
	buf := make([]byte, 32<<10)
	pos := end
	for pos > 0 {
		size := min(pos, int64(len(buf)))
		pos -= size
		if _, err := f.ReadAt(buf[:size], pos); err != nil && !errors.Is(err, io.EOF) {
			return 0, 0, err
		}
		for i := size; ; {
			j := bytes.LastIndexByte(buf[:i], '\n')
			if j < 0 {
				break
			}
			i = int64(j)
			if pos+i == end-1 {
				continue // the end of the last line
			}
			if found++; found == n {
				return pos + i + 1, found, nil
			}
		}
	}
	if end > 0 {
		found++
	}
	return 0, found, nil
}

// next returns the next record. io.EOF: there is none yet.
func (r *logReader) next() (Line, error) {
	for {
		if r.f == nil {
			if err := r.seek(0); err != nil {
				return Line{}, err
			}
			if r.f == nil {
				return Line{}, io.EOF
			}
		}
		b, err := r.in.ReadSlice('\n')
		if len(r.part)+len(b) <= 2*MaxLine {
			r.part = append(r.part, b...)
		}
		switch {
		case err == nil:
			l, ok := Parse(bytes.TrimSuffix(r.part, []byte("\n")))
			r.part = r.part[:0]
			if ok {
				return l, nil
			}
		case errors.Is(err, bufio.ErrBufferFull):
		case errors.Is(err, io.EOF):
			if moved, err := r.advance(); !moved {
				return Line{}, errors.Join(err, io.EOF)
			}
		default:
			return Line{}, err
		}
	}
}

// advance goes on to the next newer file, once this one is no longer the newest and read to its end.
func (r *logReader) advance() (bool, error) {
	files, err := openRotated(r.path)
	if err != nil {
		return false, err
	}
	defer func() { closeAll(files) }()
	newer := len(files) // index of the file after this one; the oldest if this one is gone
	for i, f := range files {
		if sameFile(f, r.f) {
			newer = i
		}
	}
	if newer == 0 || len(files) == 0 {
		return false, nil
	}
	if at, err := r.f.Seek(0, io.SeekCurrent); err != nil || !atEnd(r.f, at) {
		return err == nil, err // written to between our last read and its rotation
	}
	f := files[newer-1]
	files[newer-1] = nil
	return true, r.open(f, 0)
}

func atEnd(f *os.File, at int64) bool {
	fi, err := f.Stat()
	return err != nil || at >= fi.Size()
}

// Rotated returns the name of the i-th newest file.
func Rotated(path string, i int) string {
	if i == 0 {
		return path
	}
	return path + "." + strconv.Itoa(i)
}

func Path(dir, name string) string { return filepath.Join(dir, name+".log") }

var fileNamePattern = regexp.MustCompile(`^(.+)\.log(\.[0-9]+)?$`)

// NameOfFile returns the name of the log to which a file belongs. It reverses Path and Rotated.
func NameOfFile(file string) (name string, isLog bool) {
	parts := fileNamePattern.FindStringSubmatch(filepath.Base(file))
	if parts == nil {
		return "", false
	}
	return parts[1], true
}

func closeAll(files []*os.File) {
	for _, f := range files {
		if f != nil {
			f.Close()
		}
	}
}
