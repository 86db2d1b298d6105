package raftfsm

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/isonomia-mesh/isonomia/raftfsm/diskwatch"
	"github.com/isonomia-mesh/isonomia/raftfsm/logbridge"
)

func TestPulse(t *testing.T) {
	t.Parallel()
	p := newPauseDetector(200 * time.Millisecond)
	now := time.Now()
	pause := func(term uint64, next time.Time) bool {
		now = next
		return p.beat(term, now).Equal(now)
	}
	if !pause(1, now) {
		t.Error("the first beat is no pause")
	}
	began := now
	if pause(1, now.Add(150*time.Millisecond)) {
		t.Error("a beat in time is a pause")
	}
	if since := p.beat(1, now); !since.Equal(began) {
		t.Errorf("running since %v, not %v", since, began)
	}
	if !pause(1, now.Add(201*time.Millisecond)) {
		t.Error("a late beat is none")
	}
	if !pause(2, now.Add(time.Millisecond)) {
		t.Error("a new term is none")
	}
	// A suspended machine: the monotonic clock stood, the wall clock went on.
	if !pause(2, now.Round(0).Add(time.Hour)) {
		t.Error("a suspend is none")
	}
}

func TestDiskWatch(t *testing.T) {
	t.Parallel()
	d := diskwatch.New(time.Hour, nil, slog.New(slog.DiscardHandler))
	if err := d.Do(func() error { return nil }); err != nil || !d.Healthy() || d.UnderWay() != 0 {
		t.Error("a good write makes it sick")
	}
	bad := errors.New("input/output error")
	if err := d.Do(func() error { return bad }); !errors.Is(err, bad) || d.Healthy() {
		t.Error("a failed write leaves it healthy")
	}
	if err := d.Fault(); !errors.Is(err, bad) {
		t.Errorf("last error %v", err)
	}
	slow := diskwatch.New(time.Nanosecond, nil, slog.New(slog.DiscardHandler))
	_ = slow.Do(func() error {
		for slow.UnderWay() == 0 {
		}
		if !slow.Stalled() || slow.Healthy() {
			t.Error("a slow write does not stall it")
		}
		return nil
	})
	if slow.Stalled() {
		t.Error("it is stalled for ever")
	}
}

func TestBridge(t *testing.T) {
	t.Parallel()
	var buf bytes.Buffer
	l := logbridge.New(slog.New(slog.NewTextHandler(&buf, &slog.HandlerOptions{Level: slog.LevelInfo})))
	l.Error("failed to heartbeat to", "peer", "n2")          // everyday: not shown
	l.Info("initial configuration")                          // developers': not shown
	l.Info("entering leader state", "leader", stringer("x")) // told
	l.Named("net").With("peer", "n2").Error("broken", "error", errors.New("e"), "v", hclog.Fmt("%d/%d", 1, 2))
	want := []string{
		`level=INFO msg="entering leader state" component=raft leader=x`,
		`level=WARN msg=broken component=raft part=net peer=n2 error=e v=1/2`,
	}
	lines := strings.Split(strings.TrimSpace(buf.String()), "\n")
	if len(lines) != len(want) {
		t.Fatalf("lines: %q", lines)
	}
	for i, line := range lines {
		if _, rest, _ := strings.Cut(line, " "); rest != want[i] {
			t.Errorf("%q, want %q", rest, want[i])
		}
	}
	if l.IsDebug() || !l.IsInfo() || l.GetLevel() != hclog.Info {
		t.Error("levels")
	}
}

type stringer string

func (s stringer) String() string { return string(s) }

// TestCallsForgetTheOldest: the memory of what is done is bounded.
func TestCallsForgetTheOldest(t *testing.T) {
	t.Parallel()
	var c calls
	c.init()
	var first requestID
	for i := range maxCallsDone + 10 {
		id := newRequestID()
		if i == 0 {
			first = id
		}
		if _, mine, err := c.join(id); !mine || err != nil {
			t.Fatal(mine, err)
		}
		c.finish(id, nil, nil)
	}
	if len(c.byID) != maxCallsDone || len(c.done) != maxCallsDone {
		t.Errorf("%d calls, %d done", len(c.byID), len(c.done))
	}
	if _, mine, _ := c.join(first); !mine {
		t.Error("the oldest is remembered")
	}
	for range maxCallsUnderWay - 1 {
		if _, _, err := c.join(newRequestID()); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := c.join(newRequestID()); !errors.Is(err, errBusy) {
		t.Errorf("one too many: %v", err)
	}
}
