package mesh

import (
	"crypto/ed25519"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// crowd starts members that join the first one. listen makes their sockets.
func (c *testCluster) crowd(t *testing.T, size int, listen func(string) (net.PacketConn, error)) []*Mesh {
	t.Helper()
	var all []*Mesh
	for i := range size {
		m, err := open(t.Context(), c.config(t, strconv.Itoa(i)), listen)
		testkit.Check(t, err)
		t.Cleanup(func() { _ = m.Close() })
		all = append(all, m)
		testkit.Check(t, m.Rejoin(all[0].Addr()))
	}
	awaitStatus(t, StatusAlive, all...)
	return all
}

func TestJoinTakesFewHandshakes(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t)
	all := c.crowd(t, 2*rejoinAtOnce, listenUDP)
	var handshakes atomic.Int32
	cfg := c.config(t, "new")
	cfg.Trust = func(pub ed25519.PublicKey, chain []*x509.Certificate) error {
		handshakes.Add(1)
		return c.trust(pub, chain)
	}
	m := openTest(t, cfg)
	for _, o := range all {
		testkit.Check(t, m.Rejoin(o.Addr()))
	}
	awaitStatus(t, StatusAlive, append(all, m)...)
	await(t, "the end of the search", func() error {
		if due, _ := m.rejoin.dueAddrs(time.Now().Add(time.Hour), m.gossip.living()); len(due) > 0 {
			return fmt.Errorf("%d addresses are left", len(due))
		}
		return nil
	})
	if n := int(handshakes.Load()); n >= len(all) {
		t.Errorf("%d handshakes to join %d nodes", n, len(all))
	}
}

func TestSearchIsShared(t *testing.T) {
	t.Parallel()
	tries := func(living int) (n int) {
		for range living {
			var b backoff
			for now, end := time.Now(), time.Now().Add(time.Hour); now.Before(end); now = b.among(living).next {
				b.failed(now)
				n++
			}
		}
		return n
	}
	if few, many := tries(5), tries(100); many < few/2 || many > 2*few {
		t.Errorf("a dead node is tried %d times an hour by 5 nodes, and %d times by 100", few, many)
	}
}

func TestPacerRestsLongerAfterSlowJobs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var p jobLimiter
		refuse := func() { p.tryRun(10, time.Minute, func() { t.Error("a job ran too early") }) }
		for took, rest := range map[time.Duration]time.Duration{time.Millisecond: 10 * time.Millisecond, time.Second: 10 * time.Second, time.Hour: time.Minute} {
			p.tryRun(10, time.Minute, func() { refuse(); time.Sleep(took) })
			time.Sleep(rest - 1)
			refuse()
			if time.Sleep(time.Nanosecond); !p.canRunNow() {
				t.Errorf("not ready %v after a job of %v", rest, took)
			}
		}
	})
}

// farSocket, once far is set, has round trips of 320 to 480 ms and loses 5 % each way.
type farSocket struct {
	net.PacketConn
	far *atomic.Bool
}

func (s farSocket) WriteTo(b []byte, to net.Addr) (int, error) {
	if !s.far.Load() {
		return s.PacketConn.WriteTo(b, to)
	}
	if packet := slices.Clone(b); rand.N(100) >= 5 {
		time.AfterFunc(160*time.Millisecond+rand.N(80*time.Millisecond), func() { _, _ = s.PacketConn.WriteTo(packet, to) })
	}
	return len(b), nil
}

func TestGossipHoldsFarApart(t *testing.T) {
	t.Parallel()
	var far atomic.Bool
	all := newTestCluster(t).crowd(t, 4, func(bind string) (net.PacketConn, error) {
		c, err := listenUDP(bind)
		return farSocket{c, &far}, err
	})
	far.Store(true)
	await(t, "long round trips", func() (err error) {
		for _, a := range all {
			for _, b := range all {
				if a.Status(b.ID()) == StatusFailed {
					t.Fatalf("a living node has failed: %v", a.Members())
				}
				if s, _ := a.Sample(b.ID()); a != b && (s.RTT < 320*time.Millisecond || !s.HasOffset || s.Offset.Abs() > s.RTT/2) {
					err = fmt.Errorf("%s has %+v of %s", a.Addr(), s, b.Addr())
				}
			}
		}
		return err
	})
}

func TestRelayTriesAreLimited(t *testing.T) {
	t.Parallel()
	var a relayRateLimiter
	drain := func(promising bool, now int64) (sum int) {
		for range 1000 {
			sum += a.takeAttempts(relaysTriedPerRound, promising, now)
		}
		return sum
	}
	if dead, living := drain(false, 0), drain(true, 0); dead+living != relayAttemptBurst || living < relayAttemptBurst/3 {
		t.Errorf("%d tries for dead nodes leave %d for living ones", dead, living)
	}
	if earned := drain(true, 10*relayRefillNanos); earned != 10 || !a.isRunningLow(10*relayRefillNanos) || a.isRunningLow(100*relayRefillNanos) {
		t.Errorf("%d tries were earned, want 10, and all in the end", earned)
	}
}
