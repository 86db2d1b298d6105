package keeper

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// TestPause: while a start is held still none of its processes writes; it goes on when it is told, and by itself.
func TestPause(t *testing.T) {
	inEachMode(t, func(b *bench) {
		path := filepath.Join(b.TempDir(), "f")
		b.start(b.sh("a", "(while :; do echo x >> "+path+"; done) & wait"))
		grows := func() {
			b.Helper()
			before, _ := os.ReadFile(path)
			for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) { // between two looks
				now, _ := os.ReadFile(path)
				if len(now) > len(before) {
					return
				}
				if time.Now().After(end) {
					b.Fatal("it does not go on")
				}
			}
		}
		grows()
		for _, most := range []time.Duration{time.Minute, 400 * time.Millisecond} {
			if err := b.Pause(b.Context(), "a", time.Minute); err != nil {
				b.Fatal(err)
			}
			before, _ := os.ReadFile(path)
			time.Sleep(100 * time.Millisecond) // for what should not happen
			if now, _ := os.ReadFile(path); len(now) != len(before) {
				b.Errorf("%d bytes were written", len(now)-len(before))
			}
			if most == time.Minute {
				most = 0
			}
			if err := b.Pause(b.Context(), "a", most); err != nil {
				b.Fatal(err)
			}
			grows()
		}
		if err := b.Pause(b.Context(), "a", time.Minute); err != nil {
			b.Fatal(err)
		}
		if err := b.Stop(b.Context(), "a", time.Minute); err != nil { // who stands still hears it all the same
			b.Fatal(err)
		}
		b.exited("a")
		if err := b.Pause(b.Context(), "b", time.Minute); !errors.Is(err, ErrUnknownID) {
			b.Error(err)
		}
	})
}

// TestWatchdogSparesTheStopped: time in which the keeper holds a program still, or does not run itself, is not the program's silence.
func TestWatchdogSparesTheStopped(t *testing.T) {
	const limit = 500 * time.Millisecond
	faults := map[string]func(b *bench, on bool) error{
		"paused": func(b *bench, on bool) error {
			return b.Pause(b.Context(), "dog", map[bool]time.Duration{true: time.Minute}[on])
		},
		"stalled": func(b *bench, on bool) error {
			return syscall.Kill(b.PID(), map[bool]syscall.Signal{true: syscall.SIGSTOP, false: syscall.SIGCONT}[on])
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			inEachMode(t, func(b *bench) {
				must := func(err error) {
					if b.Helper(); err != nil {
						b.Fatal(err)
					}
				}
				dog := b.sh("dog", "exec sleep 100")
				dog.Notify, dog.Watchdog = b.NotifyPath("dog"), limit
				b.start(dog)
				c, err := net.Dial("unixgram", dog.Notify)
				must(err)
				defer c.Close()
				ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
				defer cancel()
				began := time.Now()
				_, err = c.Write([]byte("WATCHDOG=1"))
				must(err)
				must(b.Watch(ctx, "dog", func(s Status) bool { return !s.Notified }))
				must(fault(b, true))
				from := time.Now()
				time.Sleep(2 * limit) // the length of the fault
				excused := time.Since(from)
				must(fault(b, false))
				must(b.Watch(ctx, "dog", func(s Status) bool { return !s.Hung }))
				if silent := time.Since(began) - excused; silent < limit/2 { // a slow machine only makes it longer
					b.Errorf("it counts as hung after %v of %v", silent, limit)
				}
			})
		})
	}
}
