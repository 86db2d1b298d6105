// Package textfile reads text as editors and shells save it: with a byte order mark, as UTF-8 or UTF-16, with any line ends.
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

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// MaxSetting is the limit for files of a few lines, in bytes: tokens, keys, the agent's configuration.
const MaxSetting = 1 << 20

// ErrTooLarge means that the decoded text exceeds the caller's limit.
var ErrTooLarge = errors.New("the text is too large")

const (
	byteOrderMark = "\ufeff"
	// maxRawBytesPerTextByte is the most bytes of a file that decode to one byte of text. The worst case is CRLF in UTF-16.
	maxRawBytesPerTextByte = 4
)

// Decode returns raw as UTF-8 without a byte order mark, and with LF as line end. It accepts UTF-8, and UTF-16 that has a byte order mark.
// Any other encoding is an error. The text is returned even then, for callers that only search it for ASCII words.
func Decode(raw []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), raw)
	if err != nil {
		return nil, err
	}
	text = normalizeLineEnds(bytes.TrimLeft(text, byteOrderMark))
	if hasUTF16Mark(raw) && bytes.ContainsRune(text, utf8.RuneError) { // the decoder silently replaces invalid input
		return text, errors.New("the file begins as UTF-16, but is damaged or continues in another encoding: save it as UTF-8")
	}
	return text, checkUTF8(text)
}

func hasUTF16Mark(raw []byte) bool {
	return bytes.HasPrefix(raw, []byte("\xff\xfe")) || bytes.HasPrefix(raw, []byte("\xfe\xff"))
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

// checkUTF8 returns an error that names the first line that is not UTF-8 text. Parsers of JSON would silently replace its bytes.
func checkUTF8(text []byte) error {
	if bytes.IndexByte(text, 0) >= 0 {
		return errors.New("the file is not UTF-8: it has zero bytes, as in UTF-32 or in UTF-16 without a byte order mark. Save it as UTF-8")
	}
	number := 0
	for line := range bytes.Lines(text) {
		if number++; !utf8.Valid(line) {
			return fmt.Errorf("line %d is not UTF-8, but perhaps Windows-1252 or Latin-1: save the file as UTF-8", number)
		}
	}
	return nil
}

// IsUTF16 reports whether raw is a text in UTF-16 with a byte order mark.
func IsUTF16(raw []byte) bool {
	if !hasUTF16Mark(raw) {
		return false
	}
	_, err := Decode(raw)
	return err == nil
}

// Describe names a text's invisible properties, as a phrase to follow its file name: "has CRLF line ends". It returns "" for clean text and for
// binary data.
func Describe(raw []byte) string {
	switch {
	case IsUTF16(raw):
		return "is UTF-16 with a byte order mark"
	case utf8.Valid(raw) && bytes.IndexByte(raw, 0) >= 0:
		return "has zero bytes, as UTF-16 does"
	case bytes.HasPrefix(raw, []byte(byteOrderMark)):
		return "begins with a byte order mark"
	case utf8.Valid(raw) && bytes.Contains(raw, []byte("\r\n")):
		return "has CRLF line ends"
	}
	return ""
}

// Read reads and decodes a text. The limit applies after decoding, so it is the same in every encoding.
func Read(r io.Reader, limit int64) ([]byte, error) {
	maxRaw := (limit + 1) * maxRawBytesPerTextByte
	raw, err := io.ReadAll(io.LimitReader(r, maxRaw))
	if err != nil {
		return nil, err
	}
	if int64(len(raw)) < maxRaw {
		if text, err := Decode(raw); int64(len(text)) <= limit {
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
		return text, fmt.Errorf("%s: %w", path, err)
	}
	return text, err
}
