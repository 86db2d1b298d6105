// Package textfile reads text as editors and shells save it: with a byte order mark, as UTF-16 or UTF-32, with any line ends.
//
// Decode text where it enters the program. What is stored already must keep its meaning, so parsers do not decode.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// MaxSetting is the limit for files of a few lines, in bytes: tokens, keys, the agent's configuration.
const MaxSetting = 1 << 20

// ErrTooLarge means that the decoded text exceeds the caller's limit.
var ErrTooLarge = errors.New("the text is too large")

const (
	byteOrderMark = "\ufeff"
	// maxRawBytesPerTextByte is the most bytes of a file that decode to one byte of text. The worst case is CRLF in UTF-32.
	maxRawBytesPerTextByte = 8
)

type wideEncoding struct {
	name, mark string
	encoding.Encoding
}

var (
	utf16LE = wideEncoding{"UTF-16", "\xff\xfe", unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)}
	utf16BE = wideEncoding{"UTF-16", "\xfe\xff", unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)}
	utf32LE = wideEncoding{"UTF-32", "\xff\xfe\x00\x00", utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)}
	utf32BE = wideEncoding{"UTF-32", "\x00\x00\xfe\xff", utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)}
)

// detectWideEncoding recognizes UTF-16 and UTF-32 by their byte order mark, and UTF-16 also by two ASCII characters at the start.
func detectWideEncoding(raw []byte) (wideEncoding, bool) {
	for _, w := range []wideEncoding{utf32LE, utf32BE, utf16LE, utf16BE} { // try UTF-32LE first, because its byte order mark begins with that of UTF-16LE
		if bytes.HasPrefix(raw, []byte(w.mark)) {
			return w, true
		}
	}
	ascii := func(high, low byte) bool { return high == 0 && low >= '\t' && low < utf8.RuneSelf }
	switch {
	case len(raw) < 4:
	case ascii(raw[1], raw[0]) && ascii(raw[3], raw[2]):
		return utf16LE, true
	case ascii(raw[0], raw[1]) && ascii(raw[2], raw[3]):
		return utf16BE, true
	}
	return wideEncoding{}, false
}

func (w wideEncoding) decode(raw []byte) ([]byte, error) {
	text, err := w.NewDecoder().Bytes(raw)
	if err == nil && bytes.IndexByte(text, 0) < 0 {
		// The decoder silently replaces invalid input, so encode the text again to detect that.
		if again, err := w.NewEncoder().Bytes(text); err == nil && bytes.Equal(again, raw) {
			return text, nil
		}
	}
	return nil, fmt.Errorf("the file begins as %s, but is damaged or continues in another encoding: save it as UTF-8", w.name)
}

// Decode returns raw as UTF-8 without a byte order mark, and with LF as line end. It does not guess at 8-bit encodings:
// their bytes stay. See CheckUTF8.
func Decode(raw []byte) ([]byte, error) {
	text := bytes.TrimLeft(raw, byteOrderMark)
	if w, ok := detectWideEncoding(text); ok {
		decoded, err := w.decode(text)
		if err != nil {
			return nil, err
		}
		text = bytes.TrimLeft(decoded, byteOrderMark)
	}
	return normalizeLineEnds(text), nil
}

// normalizeLineEnds drops every CR before an LF. A lone CR ends a line only in a text that has no LF.
func normalizeLineEnds(text []byte) []byte {
	switch {
	case bytes.IndexByte(text, '\r') < 0:
		return text
	case bytes.IndexByte(text, '\n') < 0:
		return bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	out := make([]byte, 0, len(text))
	for line := range bytes.Lines(text) {
		out = append(out, bytes.TrimRight(line, "\r\n")...)
		if line[len(line)-1] == '\n' {
			out = append(out, '\n')
		}
	}
	return out
}

// CheckUTF8 returns an error that names the first line that is not UTF-8. Parsers of JSON would silently replace its bytes.
func CheckUTF8(text []byte) error {
	number := 0
	for line := range bytes.Lines(text) {
		if number++; !utf8.Valid(line) {
			return fmt.Errorf("line %d is not UTF-8, but perhaps Windows-1252 or Latin-1: save the file as UTF-8", number)
		}
	}
	return nil
}

// IsWide reports whether raw is a text in UTF-16 or UTF-32.
func IsWide(raw []byte) bool {
	w, ok := detectWideEncoding(raw)
	if !ok {
		return false
	}
	_, err := w.decode(raw)
	return err == nil
}

// Describe names a text's invisible properties, as a phrase to follow its file name: "has CRLF line ends". It returns "" for clean text and for
// binary data.
func Describe(raw []byte) string {
	w, _ := detectWideEncoding(raw)
	switch isWide := IsWide(raw); {
	case isWide && bytes.HasPrefix(raw, []byte(w.mark)):
		return "is " + w.name + " with a byte order mark"
	case isWide:
		return "is " + w.name
	case bytes.HasPrefix(raw, []byte(byteOrderMark)):
		return "begins with a byte order mark"
	case utf8.Valid(raw) && bytes.Contains(raw, []byte("\r\n")):
		return "has CRLF line ends"
	}
	return ""
}

// MaxRaw returns how many bytes to read for a text of at most limit bytes.
func MaxRaw(limit int64) int64 { return (limit + 1) * maxRawBytesPerTextByte }

// Read reads and decodes a text. The limit applies after decoding, so it is the same in every encoding.
func Read(r io.Reader, limit int64) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(r, MaxRaw(limit)))
	if err != nil {
		return nil, err
	}
	if int64(len(raw)) < MaxRaw(limit) {
		if text, err := Decode(raw); err != nil || int64(len(text)) <= limit {
			return text, err
		}
	}
	return nil, fmt.Errorf("%w: the limit is %d KiB", ErrTooLarge, limit>>10)
}

// ReadFile is Read for a file, which may be a pipe such as /dev/stdin. Its errors name the file.
func ReadFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := Read(f, limit)
	if named := new(os.PathError); err != nil && !errors.As(err, &named) {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, err
}
