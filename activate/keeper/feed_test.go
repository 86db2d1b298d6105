package keeper

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"syscall"
	"testing"
	"time"
)

// watched makes c watch everything, as an agent does, until the test ends.
func watched(b *bench, c *Client) {
	ctx, cancel := context.WithCancel(context.Background())
	first, ended := make(chan struct{}, 1), make(chan error, 1)
	go func() {
		ended <- c.Watch(ctx, "", func(Status) bool {
			select {
			case first <- struct{}{}:
			default:
			}
			return true
		})
	}()
	b.Cleanup(func() { cancel(); <-ended })
	<-first
}

// TestListSeesWhatWasDone holds the list that a watching client has by itself against what it did last.
func TestListSeesWhatWasDone(t *testing.T) {
	inEachMode(t, func(b *bench) {
		b.start(b.sh("other", "exec sleep 1000"))
		watched(b, b.Client)
		for i := range 50 {
			id := fmt.Sprint("a", i%2)
			b.start(b.sh(id, "exec sleep 1000"))
			if list, err := b.ListBelow(b.Context(), "a"); err != nil || len(list) != 1 || list[0].ID != id || list[0].State != Running {
				b.Fatalf("after start %d: %+v, %v", i, list, err)
			}
			if err := b.Stop(b.Context(), id, 0); err != nil {
				b.Fatal(err)
			}
			b.exited(id)
			if err := b.Forget(b.Context(), id); err != nil {
				b.Fatal(err)
			}
			if list, err := b.List(b.Context()); err != nil || len(list) != 1 || list[0].ID != "other" {
				b.Fatalf("after forget %d: %+v, %v", i, list, err)
			}
		}
	})
}

// TestWatchWaitsForALateFeed starts an armed start while the feed lags. No watch may show it as armed afterwards, whatever
// happens on the client's other connections.
func TestWatchWaitsForALateFeed(t *testing.T) {
	t.Parallel()
	for name, mishap := range map[string]func(*bench, hello){
		"a new connection greets with an older count": func(b *bench, h hello) { b.done.begin(h.boot, h.count) },
		"another call loses its answer": func(b *bench, h hello) {
			_ = syscall.Kill(h.pid, syscall.SIGSTOP)
			defer func() { _ = syscall.Kill(h.pid, syscall.SIGCONT) }()
			b.await("a lost answer", func() string {
				ctx, cancel := context.WithTimeout(b.Context(), 50*time.Millisecond)
				defer cancel()
				_, _ = b.Memory(ctx, "a")
				if _, known := b.done.count(h.boot, "a"); known {
					return "none was lost"
				}
				return ""
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBench(t, "keeper")
			spec := b.sh("a", "exec sleep 1000")
			if err := b.Arm(t.Context(), spec); err != nil {
				t.Fatal(err)
			}
			n, h, err := dial(t.Context(), b.dir)
			if err != nil {
				t.Fatal(err)
			}
			defer n.Close()
			late := &feed{boot: h.boot, ended: make(chan struct{}), counted: make(chan struct{}), watchers: map[string]map[*watching]struct{}{}}
			late.take(reply{List: []Status{{ID: "a", State: Armed}}, Count: h.count})
			b.feed, b.feeders = late, 1
			defer func() { b.feed, b.feeders = nil, 0 }()
			b.start(spec)
			mishap(b, h)
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond) // too short would only make the test weaker
			defer cancel()
			_ = b.Watch(ctx, "a", func(st Status) bool {
				t.Errorf("after its start it is shown as %s", st.State)
				return false
			})
		})
	}
}

// TestKeeperThatDoesNotCount watches and lists through a keeper from before changes were counted: an agent that is upgraded
// finds one.
func TestKeeperThatDoesNotCount(t *testing.T) {
	t.Parallel()
	b := newBench(t, "keeper")
	dir := t.TempDir()
	l, err := listen(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.AcceptUnix()
			if err != nil {
				return
			}
			to, h, err := dial(t.Context(), b.dir)
			if err == nil {
				_, err = readFrame(c) // its hello
			}
			if err == nil {
				err = writeFrame(c, reply{Version: h.version, PID: h.pid, Boot: h.boot})
			}
			if err != nil {
				t.Error(err)
				return
			}
			go func() { _, _ = io.Copy(to, c); to.Close() }()
			go func() { withoutCount(to, c); c.Close() }()
		}
	}()
	c, err := Connect(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	b.start(b.sh("a", "exec sleep 1000"))
	watched(b, c)
	if list, err := c.ListBelow(t.Context(), "a"); err != nil || len(list) != 1 {
		t.Errorf("%+v, %v", list, err)
	}
	if list, err := c.ListBelow(t.Context(), "b"); err != nil || len(list) != 0 {
		t.Errorf("%+v, %v", list, err)
	}
	if err := c.Stop(t.Context(), "a", 0); err != nil {
		t.Error(err)
	}
	if st, err := c.Await(t.Context(), "a"); err != nil || st.State != Exited {
		t.Errorf("%+v, %v", st, err)
	}
}

// withoutCount passes frames on and leaves out how many changes there were.
func withoutCount(from io.Reader, to io.Writer) {
	for {
		body, err := readFrame(from)
		if err != nil {
			return
		}
		fields := map[string]any{}
		if json.Unmarshal(body, &fields) != nil {
			return
		}
		delete(fields, "count")
		if writeFrame(to, fields) != nil {
			return
		}
	}
}
