package logs

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"iter"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// Read yields the last records of the log dir/name, or all if tail is 0, oldest first, across its rotated files. It needs no keeper. A log
// that does not exist is empty. Lines that are no records are passed over.
func Read(ctx context.Context, dir, name string, tail int) iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		Tail(Path(dir, name), tail, 0)(func(l Line, err error) bool { return yield(l, err) && ctx.Err() == nil })
	}
}

// Tail yields the last n of the records that the log at path has after a position, or all of them if n is 0.
func Tail(path string, n int, after Position) iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		c := NewCursor(path, after)
		defer c.Close()
		err := c.Refresh()
		for i := len(c.files) - 1; err == nil && n > 0 && i >= c.index; i-- {
			var offset int64
			if offset, n, err = c.files[i].tailOffset(n); n == 0 {
				c.goTo(i, offset)
			}
		}
		for err == nil {
			var l Line
			if l, err = c.Next(); err == nil && !yield(l, nil) {
				return
			}
		}
		if !errors.Is(err, io.EOF) {
			yield(Line{}, err)
		}
	}
}

// tailOffset finds where the last n records of f begin. If it has fewer, left says how many are missing.
func (f file) tailOffset(n int) (offset int64, left int, err error) {
	window := make([]byte, 4*MaxLine)
	for end := f.lineBefore(f.size()); end > 0; {
		from := max(0, end-int64(len(window)))
		text := window[:end-from]
		if _, err := f.ReadAt(text, from); err != nil {
			return 0, n, err
		}
		for end = from; len(text) > 0; {
			i := bytes.LastIndexByte(text[:len(text)-1], '\n') + 1
			if i == 0 && from > 0 { // the line begins before the window
				break
			}
			if StreamOf(text[i:]) != 0 {
				if n--; n == 0 {
					return from + int64(i), 0, nil
				}
			}
			text, end = text[:i], from+int64(i)
		}
	}
	return 0, n, nil
}

// Rotated returns the name of the i-th newest file.
func Rotated(path string, i int) string {
	if i == 0 {
		return path
	}
	return path + "." + strconv.Itoa(i)
}

func Path(dir, name string) string { return filepath.Join(dir, name+".log") }

// IsTemporary reports whether a log exists only for a log driver, and is deleted once that has sent it.
func IsTemporary(name string) bool { return strings.HasPrefix(name, ".") }

// TemporaryName returns a new name for such a log.
func TemporaryName() string { return "." + rand.Text() }

// Remove deletes the files of the log at path.
func Remove(path string) (err error) {
	for i := range rotatedFiles + 1 {
		if failed := os.Remove(Rotated(path, i)); !errors.Is(failed, os.ErrNotExist) {
			err = errors.Join(err, failed)
		}
	}
	return err
}

var fileNamePattern = regexp.MustCompile(`^(.+)\.log(\.[0-9a-z]+)?$`)

// NameOfFile returns the name of the log to which a file belongs. It reverses Path and Rotated, and knows other files that are named like these.
func NameOfFile(file string) (name string, isLog bool) {
	parts := fileNamePattern.FindStringSubmatch(filepath.Base(file))
	if parts == nil {
		return "", false
	}
	return parts[1], true
}
