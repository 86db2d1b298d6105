package events

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func open(t *testing.T, path string) *Log {
	t.Helper()
	r, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return r
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func event(i int) api.Event {
	return api.Event{At: epoch.Add(time.Duration(i) * time.Second), Node: "n1", Kind: "test", Message: fmt.Sprint(i)}
}

// messages joins what a ring's tail says.
func messages(r *Log, n int) string {
	events, _ := r.Tail(n)
	var out []string
	for _, e := range events {
		out = append(out, e.Message)
	}
	return strings.Join(out, " ")
}

func TestRestart(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "events")
	r := open(t, path)
	if _, newest := r.Tail(5); !newest.IsZero() {
		t.Error("an empty ring has a newest event")
	}
	for i := range 5 {
		r.Add(event(i))
	}
	r.Close()
	r.Add(event(99)) // late: kept in memory only
	r = open(t, path)
	r.Add(event(5))
	if got := messages(r, 3); got != "3 4 5" {
		t.Errorf("got %q", got)
	}
	if got := messages(r, 100); got != "0 1 2 3 4 5" {
		t.Errorf("got %q", got)
	}
	if got := r.after(epoch.Add(3 * time.Second)); len(got) != 2 || got[0].Message != "4" {
		t.Errorf("got %v", got)
	}
	if _, newest := r.Tail(0); !newest.Equal(event(5).At) {
		t.Errorf("the newest is of %v", newest)
	}
}

func TestTornLine(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "events")
	r := open(t, path)
	r.Add(event(1))
	r.Add(event(2))
	r.Close()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	write(t, path, string(b[:len(b)-20]))
	r = open(t, path)
	r.Add(event(3)) // not lost to the line that was cut
	r.Close()
	if got := messages(open(t, path), 10); got != "1 3" {
		t.Errorf("got %q", got)
	}
}

func TestGarbage(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "events")
	r := open(t, path)
	r.Add(event(1))
	r.Close()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	write(t, path, "\x00\x00\n[]\n"+strings.Repeat("x", 200_000)+"\n"+string(b))
	if got := messages(open(t, path), 10); !strings.HasSuffix(got, "1") {
		t.Errorf("got %q", got)
	}
	if _, err := Open(filepath.Join(path, "x")); err == nil {
		t.Error("opened below a file")
	}
}

func TestRotation(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "events")
	r := open(t, path)
	long := strings.Repeat("m", 4000)
	const n = 3 * fileSize / 4000
	for i := range n {
		e := event(i)
		e.Message = fmt.Sprint(i, " ", long)
		r.Add(e)
	}
	var sum int64
	for _, p := range []string{path, path + ".1"} {
		st, err := os.Stat(p)
		if err != nil {
			t.Fatal(err)
		}
		if sum += st.Size(); st.Size() > fileSize+8000 {
			t.Errorf("%s has %d bytes", p, st.Size())
		}
	}
	if sum < fileSize {
		t.Errorf("only %d bytes are kept", sum)
	}
	r.Close()
	events, _ := open(t, path).Tail(1 << 20)
	for i, e := range events {
		if want := fmt.Sprint(n-len(events)+i, " "); !strings.HasPrefix(e.Message, want) {
			t.Fatalf("event %d begins with %.10q, not %q", i, e.Message, want)
		}
	}
	if len(events) < fileSize/5000 {
		t.Errorf("%d events were read", len(events))
	}
}

func TestMemoryIsBounded(t *testing.T) {
	t.Parallel()
	r := open(t, filepath.Join(t.TempDir(), "events"))
	for i := range 3*inMemory + 7 {
		r.Add(event(i))
	}
	events, _ := r.Tail(1 << 20)
	if k := len(events); k < inMemory || k > 2*inMemory || events[k-1].Message != fmt.Sprint(3*inMemory+6) {
		t.Errorf("%d events, the last is %s", k, events[k-1].Message)
	}
}

func TestFollow(t *testing.T) {
	t.Parallel()
	l := open(t, filepath.Join(t.TempDir(), "events"))
	l.Add(event(0))
	_, newest := l.Tail(0)
	var got []string
	done := make(chan struct{})
	go func() {
		defer close(done)
		l.Follow(t.Context(), newest, func(e api.Event) error {
			if got = append(got, e.Message); e.Message == "10" {
				return os.ErrClosed
			}
			return nil
		})
	}()
	for i := range 10 {
		l.Add(event(i + 1))
	}
	select {
	case <-done:
	case <-time.After(20 * time.Second):
		t.Fatal("not all came")
	}
	if s := strings.Join(got, " "); s != "1 2 3 4 5 6 7 8 9 10" {
		t.Errorf("got %q", s)
	}
	if len(l.wakes) > 0 {
		t.Error("it is still waited for")
	}
}
