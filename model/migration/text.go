package migration

import (
	"bufio"
	"compress/gzip"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"runtime/debug"
	"strings"
	"unicode/utf16"
)

const byteOrderMark = "\xef\xbb\xbf"

var errTooLarge = fmt.Errorf("the package contains more than %d MiB of SQL: load large data with isonomia exec", MaxBytes>>20)

// readFile returns the content of a file, unpacked if its name says so.
func readFile(fsys fs.FS, name string) (string, error) {
	info, err := fs.Stat(fsys, name)
	switch {
	case err != nil:
		return "", err
	case !info.Mode().IsRegular():
		return "", errors.New("not a regular file")
	case info.Size() > MaxBytes:
		return "", errTooLarge
	}
	size := info.Size()
	if _, packed := cutSuffixFold(name, gzipSuffix); packed { // measured first, so that a bomb takes no memory
		if size, err = copyFile(io.Discard, fsys, name); err != nil {
			return "", fmt.Errorf("unpack: %w", err)
		}
	}
	makeRoom(int(size))
	var b strings.Builder
	b.Grow(int(size))
	_, err = copyFile(&b, fsys, name)
	return b.String(), err
}

// largeText is the size from which a dead copy of a text matters.
const largeText = 8 << 20

// makeRoom precedes a copy of a text. The collector lets the heap double, so it would keep the previous copies.
func makeRoom(size int) {
	if size >= largeText {
		debug.FreeOSMemory()
	}
}

func copyFile(w io.Writer, fsys fs.FS, name string) (n int64, err error) {
	err = withFile(fsys, name, func(r io.Reader) (err error) {
		n, err = io.Copy(w, io.LimitReader(r, MaxBytes+1))
		return err
	})
	if n > MaxBytes {
		err = errTooLarge
	}
	return n, err
}

// withFile calls use with the unpacked content of a file.
func withFile(fsys fs.FS, name string, use func(io.Reader) error) error {
	f, err := fsys.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	var r io.Reader = bufio.NewReader(f) // a client program must not inherit the descriptor
	if _, packed := cutSuffixFold(name, gzipSuffix); packed {
		if r, err = gzip.NewReader(r); err != nil {
			return err
		}
	}
	return use(r)
}

// decode undoes what an editor or a checkout does to a text. Mixed line ends stay, because some of them may be data.
func decode(text string) string {
	switch {
	case len(text)%2 != 0:
	case strings.HasPrefix(text, "\xff\xfe"):
		text = fromUTF16(text, binary.LittleEndian)
	case strings.HasPrefix(text, "\xfe\xff"):
		text = fromUTF16(text, binary.BigEndian)
	}
	text = strings.TrimPrefix(text, byteOrderMark)
	switch strings.Count(text, "\n") {
	case 0:
		return strings.ReplaceAll(text, "\r", "\n")
	case strings.Count(text, "\r\n"):
		return withLF(text)
	}
	return text
}

func withLF(text string) string { return strings.ReplaceAll(text, "\r\n", "\n") }

func fromUTF16(text string, order binary.ByteOrder) string {
	var b strings.Builder
	b.Grow(len(text) / 2)
	unit := make([]byte, 2)
	next := func() rune {
		text = text[copy(unit, text):]
		return rune(order.Uint16(unit))
	}
	for text != "" {
		r := next()
		if utf16.IsSurrogate(r) && text != "" {
			r = utf16.DecodeRune(r, next())
		}
		b.WriteRune(r)
	}
	return b.String()
}

func digest(parts ...string) string {
	h, piece := sha256.New(), make([]byte, 4096) // a large text is not copied whole
	for _, text := range parts {
		for text != "" {
			n := copy(piece, text)
			h.Write(piece[:n])
			text = text[n:]
		}
	}
	return shortSum(h)
}

func shortSum(h hash.Hash) string { return hex.EncodeToString(h.Sum(nil)[:8]) }

// digests returns what a database may have recorded for a text: release 85000fe took the bytes as they were checked out.
func digests(raw string) []string {
	asItIs, lf := digest(raw), withLF(decode(raw))
	makeRoom(len(lf))
	crlf := strings.ReplaceAll(lf, "\n", "\r\n")
	return []string{asItIs, digest(lf), digest(crlf), digest(byteOrderMark, lf), digest(byteOrderMark, crlf)}
}
