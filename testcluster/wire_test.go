//go:build linux

package testcluster

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"time"
)

func TestPathSchedule(t *testing.T) {
	now := time.Now()
	// send returns how long each packet takes that arrives, of 1,000 that are sent at once.
	send := func(p Path, size int) (took []time.Duration) {
		var free time.Time
		for range 1000 {
			if due, ok := p.scheduleArrival(size, now, &free); ok {
				took = append(took, due.Sub(now))
			}
		}
		return took
	}
	const ms = time.Millisecond
	took := send(Path{RoundTrip: 100 * ms, Jitter: 20 * ms}, 100)
	if low, high := slices.Min(took), slices.Max(took); low < 40*ms || high > 60*ms || high-low < 15*ms {
		t.Errorf("one way takes %v to %v, want 40ms to 60ms", low, high)
	}
	if took := send(Path{Mbit: 10, Queue: 50 * ms}, 1250); len(took) != 51 || took[50] != 51*ms {
		t.Errorf("a line of one packet per ms and a queue of 50 delivers after %v", took)
	}
	if n := len(send(Path{Loss: 30}, 100)); n < 600 || n > 800 {
		t.Errorf("%d of 1000 arrive at 30 %% loss", n)
	}
}

func TestShapedPaths(t *testing.T) {
	c := bare(t, 3)
	a, b, d := c.Node(0), c.Node(1), c.Node(2)
	for _, n := range c.Nodes() {
		serveOn(t, n, "s", 8000)
	}
	far := Path{RoundTrip: 50 * time.Millisecond, MTU: 1280}
	c.ShapeAll(far)
	b.PowerOff()
	b.PowerOn()
	serveOn(t, b, "s", 8000)
	reach(t, a, b, true)
	began := time.Now()
	reach(t, a, b, true)
	if took := time.Since(began); took < 2*far.RoundTrip {
		t.Errorf("a handshake and a request took %v at a round trip of %v", took, far.RoundTrip)
	}

	l := listenPacket(t, b)
	conn, err := a.DialContext(t.Context(), "udp", fmt.Sprintf("%s:%d", b.Address(), l.LocalAddr().(*net.UDPAddr).Port))
	succeeded(t, err)
	defer conn.Close()
	const fits = 1280 - 28 // less the headers of IP and UDP
	firstOfTwo := func() int {
		buf := make([]byte, fits+1)
		conn.Write(buf)
		conn.Write(buf[:fits])
		l.SetReadDeadline(time.Now().Add(ReadyTimeout))
		n, _, _ := l.ReadFrom(buf)
		return n
	}
	if n := firstOfTwo(); n != fits {
		t.Errorf("%d bytes passed an MTU of 1280, want %d", n, fits)
	}

	c.Cut(a, b)
	reach(t, a, b, false)
	reach(t, a, d, true)
	reach(t, d, b, true)
	c.Heal()
	reach(t, a, b, true)
	if n := firstOfTwo(); n != fits {
		t.Errorf("Heal changed the path: %d bytes passed", n)
	}
	c.Shape(b, a, Path{})
	if n := firstOfTwo(); n != fits+1 {
		t.Errorf("%d bytes passed a LAN, want %d", n, fits+1)
	}
}
