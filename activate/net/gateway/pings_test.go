package gateway

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// The addresses that the tests ping. The machine of a test is a network namespace with only the first, and no route to the second.
const (
	livingHost, deadHost, forbiddenHost = "192.0.2.1", "192.0.2.2", "192.0.2.3"
	remoteService, localService         = "240.0.0.1", "240.0.0.2"
	exitedService                       = "240.0.0.3"
)

type pingRules struct{ toLoopback }

// Route leads a virtual address to the living host, as a rule for TCP may. That must not make the address answer.
func (pingRules) Route(_, _ string, asked netip.AddrPort) (sockhook.Way, bool) {
	host := asked.Addr().String()
	if host == deadHost {
		return sockhook.Way{To: asked}, true
	}
	return sockhook.Way{To: netip.MustParseAddrPort(livingHost + ":0"), Redirected: asked.Addr().As4()[0] == 240}, host != forbiddenHost
}

func (pingRules) Presence(_, _ string, virtual netip.Addr) routing.Presence {
	return map[string]routing.Presence{
		remoteService: {Nodes: []string{"n2"}}, localService: {Containers: []string{"own"}}, exitedService: {Containers: []string{"gone"}},
	}[virtual.String()]
}

// openForPings returns a gateway that may have two pings, and a raw socket of its container.
func openForPings(t *testing.T) (*Gateway, *net.IPConn) {
	t.Helper()
	testkit.NeedNamespaces(t)
	machine, err := newNamespace()
	check(t, err)
	t.Cleanup(func() { machine.Close() })
	check(t, inNamespace(machine, func() error {
		loopback := &netlink.Device{Name: "lo", Index: 1}
		if err := netlink.LinkSetUp(loopback); err != nil {
			return err
		}
		return netlink.AddrAdd(loopback, &netlink.Addr{IPNet: &net.IPNet{IP: net.ParseIP(livingHost), Mask: net.CIDRMask(32, 32)}})
	}))
	set := NewSet(pingRules{}, nil)
	set.pings = fairShareLimiter{free: 4}
	set.dialICMP = func(ctx context.Context, to netip.Addr) (c net.Conn, err error) {
		err = inNamespace(machine, func() (err error) { c, err = dialICMP(ctx, to); return err })
		return c, err
	}
	container, err := newNamespace()
	check(t, err)
	defer container.Close()
	g, err := set.Open(Owner{Instance: "own"}, container)
	check(t, err)
	t.Cleanup(g.close)
	var socket *net.IPConn
	check(t, inNamespace(g.inner, func() (err error) { socket, err = net.ListenIP(icmpNetwork, nil); return err }))
	t.Cleanup(func() { socket.Close() })
	check(t, socket.SetDeadline(time.Now().Add(time.Minute)))
	return g, socket
}

func sendPing(t *testing.T, socket *net.IPConn, to string, id uint16, size int) []byte {
	t.Helper()
	request := echoPacket{message: bytes.Repeat([]byte{0, 0, 7}, size)[:size]}.withTypeAndID(echoRequest, id)
	_, err := socket.WriteTo(request, &net.IPAddr{IP: net.ParseIP(to)})
	check(t, err)
	return request
}

// expectReply fails unless the next packet answers the request, and comes from the given address.
func expectReply(t *testing.T, socket *net.IPConn, from string, request []byte) {
	t.Helper()
	buf := make([]byte, maxDatagramBytes)
	n, sender, err := socket.ReadFrom(buf)
	check(t, err)
	if reply := buf[:n]; sender.String() != from || reply[0] != echoReply || checksum(0, reply) != 0 || !bytes.Equal(reply[echoIDOffset:], request[echoIDOffset:]) {
		t.Fatalf("%s has sent %d bytes that begin with %x; want the reply of %s", sender, n, reply[:echoHeaderBytes], from)
	}
}

func TestOnlyWhatRunsAnswersAPing(t *testing.T) {
	t.Parallel()
	_, socket := openForPings(t)
	for _, silent := range []string{deadHost, forbiddenHost, exitedService, "240.0.0.9"} {
		sendPing(t, socket, silent, 1, 64)
	}
	for _, size := range []int{echoHeaderBytes, 65, 9000} {
		for _, host := range []string{livingHost, remoteService, localService} {
			expectReply(t, socket, host, sendPing(t, socket, host, 2, size))
		}
	}
}

func TestPingsAreBounded(t *testing.T) {
	t.Parallel()
	g, socket := openForPings(t)
	for id := range uint16(2) {
		expectReply(t, socket, livingHost, sendPing(t, socket, livingHost, id, 64))
	}
	sendPing(t, socket, livingHost, 2, 64)
	expectReply(t, socket, livingHost, sendPing(t, socket, livingHost, 0, 64))
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.pings) != 2 {
		t.Errorf("the container has %d pings", len(g.pings))
	}
}

func FuzzEcho(f *testing.F) {
	f.Add(append([]byte("E123456789abcdefghij"), echoPacket{message: make([]byte, 9)}.withTypeAndID(echoRequest, 1)...))
	f.Fuzz(func(t *testing.T, packet []byte) {
		if request, ok := parseEcho(packet, echoRequest); ok && len(packet) <= unix.IP_MAXPACKET {
			if reply := request.withTypeAndID(echoReply, 7); checksum(0, reply) != 0 || binary.BigEndian.Uint16(reply[echoIDOffset:]) != 7 {
				t.Errorf("the reply is %x", reply)
			}
		}
	})
}
