package address

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestEachProtocolGoesToItsOwnService(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	target := func(id string, port int, protocol state.Protocol, env ...string) Target {
		to := b.start(id, port, env...)
		to.Protocol = protocol
		return to
	}
	// The first two listen for the protocol that they must not get.
	b.set(0, target("wrong-tcp", 20001, state.UDP), target("wrong-udp", 20002, state.TCP, "LISTEN=datagrams"))
	targets := b.List()[0].Targets
	b.await("the first two listen", func() string {
		if !b.addresses[net.JoinHostPort(b.host, "8000")].listensOnUDP(targets[1]) {
			return "no UDP socket"
		}
		c, err := net.Dial("tcp", net.JoinHostPort(b.host, "20001"))
		if err != nil {
			return err.Error()
		}
		c.Close()
		return ""
	})
	b.set(0, targets[0], targets[1], target("tcp", 20003, state.TCP), target("udp", 20004, state.UDP, "LISTEN=datagrams"))
	b.expect("tcp")

	c, err := net.Dial("udp", net.JoinHostPort(b.host, "8000"))
	testkit.Check(t, err)
	defer c.Close()
	b.await("the service with UDP answers", func() string {
		_, _ = fmt.Fprint(c, "x")
		_ = c.SetReadDeadline(time.Now().Add(time.Second))
		answer := make([]byte, maxDatagram)
		if n, err := c.Read(answer); string(answer[:n]) != "udp x" {
			return fmt.Sprintf("%q, %v", answer[:n], err)
		}
		return ""
	})
}
