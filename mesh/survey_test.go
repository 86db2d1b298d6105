package mesh

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestSurvey(t *testing.T) {
	t.Parallel()
	a, b := newTestCluster(t).pair(t)
	for _, s := range []Surveyor{{}, {a.ID(), a.GossipKeys()[0]}} {
		await(t, "a whole survey", func() error {
			w, err := s.Survey(t.Context(), b.Addr())
			if err != nil || w.ID != b.ID() || w.MTU != 1500 || w.RTT <= 0 || w.HasOffset != (s.ID != "") || w.Offset.Abs() > w.RTT+time.Millisecond {
				return errors.Join(err, fmt.Errorf("%q found %+v", s.ID, w))
			}
			return nil
		})
	}
	if at, _ := b.Resolve(a.ID()); at != a.Addr() {
		t.Errorf("the survey moved its node from %s to %s", a.Addr(), at)
	}
	if silent, err := TryPort("127.0.0.1:0", []netip.AddrPort{addrOf(b)}); err != nil || len(silent) > 0 {
		t.Errorf("a free port: %v, %v", silent, err)
	}
	if _, err := TryPort(a.Addr(), nil); err == nil {
		t.Error("a port in use counts as free")
	}
}

func TestSurveyIsNoAmplifier(t *testing.T) {
	t.Parallel()
	a, b := newTestCluster(t).pair(t)
	for _, q := range []statelessQuery{quicResetQuery(smallProbeBytes), quicVersionQuery(), Surveyor{a.ID(), a.GossipKeys()[0]}.clockPingQuery(b.ID())} {
		q.parse = func(b []byte) (byte, []byte, bool) { return 0, b, true }
		if answer, _, err := q.sendUntilAnswered(t.Context(), addrOf(b)); err != nil || len(answer) > len(q.packet(0)) {
			t.Errorf("%d bytes got %d: %v", len(q.packet(0)), len(answer), err)
		}
	}
}

func TestSurveyOfAnotherProgram_Long(t *testing.T) {
	t.Parallel()
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	testkit.Check(t, err)
	defer c.Close()
	go func() {
		for buf := make([]byte, 1500); ; {
			n, from, err := c.ReadFrom(buf)
			if err != nil {
				return
			}
			c.WriteTo(buf[:n], from)
		}
	}()
	if w, err := (Surveyor{}).Survey(t.Context(), c.LocalAddr().String()); !errors.Is(err, ErrNoNode) {
		t.Errorf("an echo server: %+v, %v", w, err)
	}
}

func TestStartOutwaitsATrialOfItsPort(t *testing.T) {
	t.Parallel()
	trial, err := bindUDP("127.0.0.39:0") // an address at which no other test takes the port
	testkit.Check(t, err)
	time.AfterFunc(pathTestRetryInterval/2, func() { _ = trial.Close() })
	c, err := listenUDP(trial.LocalAddr().String())
	testkit.Check(t, err)
	_ = c.Close()
}
