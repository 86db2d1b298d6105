package textfile

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const sample = "a = \"Grüße 日本 😀\"\n\nb = 1\n"

func TestEveryFormHasTheSameTextAndLimit(t *testing.T) {
	for _, text := range []string{sample, "\n\n\n"} {
		for form, raw := range testkit.AsSaved(text) {
			if got, err := Read(bytes.NewReader(raw), int64(len(text))); err != nil || string(got) != text {
				t.Errorf("%s: %q, %v", form, got, err)
			}
			if _, err := Read(bytes.NewReader(raw), int64(len(text)-1)); !errors.Is(err, ErrTooLarge) {
				t.Errorf("%s, one byte too long: %v", form, err)
			}
		}
	}
}

func TestDamagedTextIsRefused(t *testing.T) {
	for _, raw := range []string{"\xff\xfea\x00b", "\xff\xfe\x00\xd8a\x00", "\xfe\xff\x00a\x00\x00",
		"a\x00=\x00", "\x00a\x00=", "\xff\xfe\x00\x00a\x00\x00\x00", "\x00\x00\xfe\xff\x00\x00\x00a", "a=1\n\xff\xfeb\x00=\x00"} {
		if got, err := Decode([]byte(raw)); err == nil || !strings.Contains(err.Error(), "UTF-16") {
			t.Errorf("%q: %q, %v", raw, got, err)
		}
	}
	if _, err := Decode([]byte("ü\nZ\xfcrich\n")); err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("Latin-1: %v", err)
	}
}

func TestDescribe(t *testing.T) {
	for raw, want := range map[string]string{
		"pw\n": "", "\x80\r\n": "", "\xff\xfe\x01": "",
		"\ufeffpw\r\n":       "begins with a byte order mark",
		"pw\r\n":             "has CRLF line ends",
		"p\x00w\x00":         "has zero bytes, as UTF-16 does",
		"\xff\xfep\x00w\x00": "is UTF-16 with a byte order mark",
	} {
		if got := Describe([]byte(raw)); got != want {
			t.Errorf("%q %s, want %q", raw, got, want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, raw := range testkit.AsSaved(sample) {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		text, err := Decode(raw)
		if err != nil {
			return
		}
		if bytes.HasPrefix(text, []byte(byteOrderMark)) || bytes.Contains(text, []byte("\r\n")) || len(text) > len(raw)*3/2 {
			t.Fatalf("decoded to %q", text)
		}
		// The command decodes a model, and the node does it again.
		if again, err := Decode(text); err != nil || !bytes.Equal(again, text) {
			t.Fatalf("%q becomes %q, %v", text, again, err)
		}
		if bytes.ContainsAny(text, "\r\ufffd") {
			return
		}
		want := "# " + string(text)
		for form, saved := range testkit.AsSaved(want) {
			if got, err := Decode(saved); err != nil || string(got) != want {
				t.Fatalf("%s of %q: %q, %v", form, want, got, err)
			}
		}
	})
}
