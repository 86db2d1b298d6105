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
	if _, packed := cutSuffixFold(name, gzipSuffix); packed { // measure the size first, so that a decompression bomb uses no memory
		if size, err = copyDecompressedFile(io.Discard, fsys, name); err != nil {
			return "", fmt.Errorf("unpack: %w", err)
		}
	}
	freeMemoryBeforeCopy(int(size))
	var b strings.Builder
	b.Grow(int(size))
	_, err = copyDecompressedFile(&b, fsys, name)
	return b.String(), err
}

// largeTextThresholdBytes is the size from which an unused copy of a text wastes significant memory.
const largeTextThresholdBytes = 8 << 20

// freeMemoryBeforeCopy forces a garbage collection before a large text is copied, or the heap would double with earlier, unused copies.
func freeMemoryBeforeCopy(size int) {
	if size >= largeTextThresholdBytes {
		debug.FreeOSMemory()
	}
}

func copyDecompressedFile(w io.Writer, fsys fs.FS, name string) (n int64, err error) {
	err = withDecompressedReader(fsys, name, func(r io.Reader) (err error) {
		n, err = io.Copy(w, io.LimitReader(r, MaxBytes+1))
		return err
	})
	if n > MaxBytes {
		err = errTooLarge
	}
	return n, err
}

func withDecompressedReader(fsys fs.FS, name string, use func(io.Reader) error) error {
	f, err := fsys.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	var r io.Reader = bufio.NewReader(f) // hide the *os.File, so that a child process does not inherit its descriptor
	if _, packed := cutSuffixFold(name, gzipSuffix); packed {
		if r, err = gzip.NewReader(r); err != nil {
			return err
		}
	}
	return use(r)
}

// normalizeText converts UTF-16 to UTF-8, removes a byte order mark, and converts line ends to LF. Mixed line ends stay, because some may be data.
func normalizeText(text string) string {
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
		return crlfToLF(text)
	}
	return text
}

func crlfToLF(text string) string { return strings.ReplaceAll(text, "\r\n", "\n") }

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

func digestOfTexts(parts ...string) string {
	h, piece := sha256.New(), make([]byte, 4096) // hash in pieces, to avoid copying a large text
	for _, text := range parts {
		for text != "" {
			n := copy(piece, text)
			h.Write(piece[:n])
			text = text[n:]
		}
	}
	return shortHexDigest(h)
}

func shortHexDigest(h hash.Hash) string { return hex.EncodeToString(h.Sum(nil)[:8]) }

// possibleRecordedDigests returns the digests that a database may have recorded for a file. Release 85000fe hashed the raw bytes, with any line ends and BOM.
func possibleRecordedDigests(raw string) []string {
	asItIs, lf := digestOfTexts(raw), crlfToLF(normalizeText(raw))
	freeMemoryBeforeCopy(len(lf))
	crlf := strings.ReplaceAll(lf, "\n", "\r\n")
	return []string{asItIs, digestOfTexts(lf), digestOfTexts(crlf), digestOfTexts(byteOrderMark, lf), digestOfTexts(byteOrderMark, crlf)}
}
