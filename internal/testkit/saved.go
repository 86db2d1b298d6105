package testkit

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

// AsSaved returns a text in each encoding and line-end style that editors and shells may save it in, keyed by the style's name.
func AsSaved(text string) map[string][]byte {
	const mark = "\ufeff"
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	encode := func(order binary.ByteOrder, units any) []byte {
		raw, _ := binary.Append(nil, order, units) // the error is ignored, because slices of numbers always encode
		return raw
	}
	return map[string][]byte{
		"mark":      []byte(mark + text),
		"two marks": []byte(mark + mark + crlf),
		"CRLF":      []byte(crlf),
		"CR CRLF":   []byte(strings.ReplaceAll(text, "\n", "\r\r\n")),
		"CR":        []byte(strings.ReplaceAll(text, "\n", "\r")),
		"UTF-16":    encode(binary.LittleEndian, utf16.Encode([]rune(mark+crlf))),
		"UTF-16BE":  encode(binary.BigEndian, utf16.Encode([]rune(mark+text))),
	}
}
