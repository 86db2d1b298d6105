package keeper

import (
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"
)

// TestArmed: nothing of a start is there until somebody calls, all who call then are served by one process, and what nobody called is dropped by a stop.
func TestArmed(t *testing.T) {
	inEachMode(t, func(b *bench) {
		host := ownHost()
		at := net.JoinHostPort(host, "8000")
		slow := b.server("a", host, 20010) // callers are told of only after the HeadStart
		slow.Argv = append([]string{"/bin/sh", "-c", `sleep 0.3; exec "$0" "$@"`}, slow.Argv...)
		if err := b.Arm(b.Context(), slow); err != nil {
			b.Fatal(err)
		}
		states := func() (all []State) {
			list, err := b.List(b.Context())
			if err != nil {
				b.Fatal(err)
			}
			for _, s := range list {
				all = append(all, s.State)
			}
			return all
		}
		if got := states(); !slices.Equal(got, []State{Armed}) {
			b.Fatalf("the starts are %v", got)
		}
		if err := b.SetAddress(b.Context(), Address{Host: host, Port: 8000, Targets: []Target{{ID: "a", Port: 20010}}}); err != nil {
			b.Fatal(err)
		}
		callers, seen := make(chan []int, 100), false
		go func() { _ = b.Callers(b.Context(), func(ports []int) { callers <- ports }) }()
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() {
				c, err := net.Dial("tcp", at)
				if err != nil {
					b.Error(err)
					return
				}
				defer c.Close()
				_ = c.SetDeadline(time.Now().Add(20 * time.Second))
				who := make([]byte, 1)
				if _, err := io.ReadFull(c, who); err != nil || string(who) != "a" {
					b.Errorf("%q answers, %v", who, err)
				}
			})
		}
		all.Wait()
		b.await("nobody waits any more", func() string {
			for len(callers) > 0 {
				if ports := <-callers; len(ports) > 0 {
					seen = true
				} else if seen {
					return ""
				}
			}
			return "no news"
		})
		if got := states(); !slices.Equal(got, []State{Running}) {
			b.Errorf("after a call the starts are %v", got)
		}
		b.await("quiet", func() string {
			u, err := b.Usage(b.Context(), host, 8000)
			if err != nil || u.Open > 0 || u.Quiet <= 0 || u.Quiet > time.Minute {
				return errors.Join(err, errors.New("it is used")).Error()
			}
			return ""
		})
		if n, err := b.Memory(b.Context(), "a"); err != nil || n < 1<<16 || n > 1<<30 {
			b.Errorf("it has %d bytes, %v", n, err)
		}
		if err := b.Arm(b.Context(), b.server("b", host, 20011)); err != nil {
			b.Fatal(err)
		}
		if err := b.Stop(b.Context(), "b", time.Second); err != nil {
			b.Fatal(err)
		}
		if got := states(); !slices.Equal(got, []State{Running}) {
			b.Errorf("after the end of what was armed the starts are %v", got)
		}
	})
}
