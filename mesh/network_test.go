package mesh

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// network lies between the sockets of some members. It loses and delays their packets, and has an MTU of 1280.
type network struct {
	t       *testing.T
	cluster *testCluster

	mu     sync.Mutex // guards what follows, and the hosts
	hosts  map[netip.AddrPort]*host
	broken map[[2]*host]bool
	delay  time.Duration // one way
	loss   float64
}

// largestDatagram is what an MTU of 1280 leaves after the headers of IPv6 and UDP.
const largestDatagram = 1280 - 40 - 8

// host is a member's socket.
type host struct {
	mover
	net    *network
	m      *Mesh
	nat    bool                    // lets in only packets from opened
	opened map[netip.AddrPort]bool // where it has sent to
}

func newNetwork(t *testing.T) *network {
	return &network{t: t, cluster: newTestCluster(t), hosts: map[netip.AddrPort]*host{}, broken: map[[2]*host]bool{}}
}

// add starts a member that echoes. All members behind NAT announce the same useless address.
func (n *network) add(name string, nat bool) *host {
	h := &host{net: n, nat: nat, opened: map[netip.AddrPort]bool{}}
	cfg := n.cluster.config(n.t, name)
	if nat {
		cfg.Advertise = blackholeAddr
	}
	var err error
	h.m, err = open(n.t.Context(), cfg, func(bind string) (net.PacketConn, error) {
		_, err := h.listen(bind)
		return h, err
	})
	testkit.Check(n.t, err)
	n.change(func() { n.hosts[addrPortOf(h.LocalAddr())] = h })
	echo(n.t, h.m, ProtoRPC)
	echo(n.t, h.m, ProtoBlob)
	return h
}

func (n *network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// cut loses the packets from one host to another.
func (n *network) cut(from, to *host) { n.change(func() { n.broken[[2]*host{from, to}] = true }) }

func (n *network) heal() { n.change(func() { clear(n.broken) }) }

// rebind gives the host another port, as a NAT does that has lost its mappings.
func (h *host) rebind() {
	h.net.change(func() {
		delete(h.net.hosts, addrPortOf(h.LocalAddr()))
		if err := h.move(); err != nil {
			h.net.t.Fatal(err)
		}
		h.net.hosts[addrPortOf(h.LocalAddr())] = h
		clear(h.opened)
	})
}

func (h *host) WriteTo(b []byte, to net.Addr) (int, error) {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	h.opened[addrPortOf(to)] = true
	switch o := n.hosts[addrPortOf(to)]; {
	case len(b) > largestDatagram:
		n.t.Errorf("a datagram of %d bytes, beginning with %#x", len(b), b[0])
	case o == nil, n.broken[[2]*host{h, o}], o.nat && !o.opened[addrPortOf(h.LocalAddr())], rand.Float64() < n.loss:
	case n.delay > 0:
		packet := slices.Clone(b)
		time.AfterFunc(n.delay, func() { _, _ = h.mover.WriteTo(packet, to) })
	default:
		return h.mover.WriteTo(b, to)
	}
	return len(b), nil
}
