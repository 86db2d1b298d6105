package resumable

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func begin(t *testing.T, all *Uploads, source string) *Upload {
	t.Helper()
	err := all.Begin("target", source, func(_ context.Context, r io.Reader) (string, error) {
		text, err := io.ReadAll(r)
		return string(text), err
	})
	testkit.Check(t, err)
	return all.Find("target", source)
}

func cutAfter(text string) io.Reader {
	return io.MultiReader(strings.NewReader(text), iotest.ErrReader(io.ErrUnexpectedEOF))
}

func TestEachByteArrivesOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := begin(t, new(Uploads), "a")
		silent, line := io.Pipe()
		defer line.Close()
		go func() { _, _ = u.Finish(0, silent) }()
		_, _ = io.WriteString(line, "012")
		synctest.Wait()
		if _, err := u.Finish(2, cutAfter("2345")); !errors.Is(err, ErrBroken) || u.Received() != 6 {
			t.Fatalf("a cut request: %v, at %d", err, u.Received())
		}
		_, _ = io.WriteString(line, "34") // it was only slow
		if _, err := u.Finish(7, strings.NewReader("789")); !errors.Is(err, ErrBroken) {
			t.Errorf("after a gap: %v", err)
		}
		if got, err := u.Finish(6, strings.NewReader("6789")); got != "0123456789" || err != nil {
			t.Errorf("%q, %v", got, err)
		}
	})
}

func TestAnEndedUploadHasNoResult(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*testing.T, *Uploads){
		"idle":     func(*testing.T, *Uploads) { time.Sleep(Patience) },
		"replaced": func(t *testing.T, all *Uploads) { begin(t, all, "b") },
		"closed":   func(_ *testing.T, all *Uploads) { all.Close() },
	} {
		synctest.Test(t, func(t *testing.T) {
			var all Uploads
			defer all.Close()
			u := begin(t, &all, "a")
			_, _ = u.Finish(0, cutAfter("01"))
			end(t, &all)
			synctest.Wait()
			if _, err := u.Finish(2, strings.NewReader("23")); !errors.Is(err, ErrBroken) || all.Find("target", "a") != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}
