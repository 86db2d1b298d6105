// Package gateway provides the network of containers. Their connections terminate in the keeper (process supervisor), which opens matching
// connections from the machine. See DESIGN.md.
package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// lingerAfterExit is how long a gateway outlives its container, whose last connection or datagram may still be queued.
	lingerAfterExit = 2 * time.Second
	errorPause      = 10 * time.Millisecond
)

// Owner describes the container that a gateway serves.
type Owner struct {
	Start    string `json:"start"`    // the id of this run of the container
	Instance string `json:"instance"` // the key of the instance that the container runs
	System   string `json:"system"`
	Name     string `json:"name"` // the full name of the container's service
	Host     string `json:"host"` // the host address of the container's node
	// Addresses are the container's own. If they are zero, it has routing.DefaultContainerAddress.
	Addresses state.ContainerAddresses `json:"addresses,omitzero"`
	// NameServers answer for the names that no service has. If there are none, the node's do.
	NameServers []netip.Addr `json:"name_servers,omitempty"`
	IPv6        bool         `json:"ipv6,omitempty"` // the container may connect to IPv6 addresses
	// HostGateway means that the container declares an extra host with the address state.HostGateway.
	HostGateway bool `json:"-"`
}

// Gateway provides the network connectivity of one container.
type Gateway struct {
	Owner
	set *Set
	ctx context.Context
	end context.CancelFunc

	port     switchPort
	declared map[uint16]struct{}          // the container's declared ports; guarded by set.peers.mu
	listedAs atomic.Pointer[routing.Name] // see ownName

	inner, outer     *os.File // the network namespaces of the container and of the gateway
	socketLookupLink *os.File // the BPF link that steers traffic for all ports to the listeners tcp and udp
	tcp              *net.TCPListener
	udp              *net.UDPConn
	raw              *net.IPConn // captures the container's SYNs, and re-injects them
	raw6             *net.IPConn // as raw, for IPv6; nil unless the container has IPv6
	icmp             *net.IPConn // receives ping requests, and sends their replies

	mu      sync.Mutex // guards the fields below
	pending map[endpointPair]*pendingConn
	flows   map[endpointPair]*udpFlow
	pings   map[pingKey]*pingSession

	reported      map[string]bool // the refused ports that have already been logged
	reportedSince time.Time

	neighbours int                         // guarded by set.mu
	ownerRuns  atomic.Pointer[func() bool] // nil unless other programs share the container's network
}

type endpointPair struct{ from, to netip.AddrPort }

func (g *Gateway) setUpNetwork(container *os.File) (err error) {
	if g.inner, err = dupFile(int(container.Fd())); err != nil {
		return err
	}
	if g.outer, err = newNamespace(); err != nil {
		return err
	}
	if err := g.connectNamespaces(); err != nil {
		return err
	}
	if err := inNamespace(g.outer, g.configureGateway); err != nil {
		return err
	}
	if err := inNamespace(g.inner, g.configureContainer); err != nil {
		return err
	}
	g.IPv6 = g.IPv6 && g.configureIPv6()
	if err := inNamespace(g.outer, g.openListeners); err != nil {
		return err
	}
	if err := g.attachSocketLookup(); err != nil {
		return fmt.Errorf("attach the BPF program for socket lookup: %w", err)
	}
	return nil
}

func dupFile(fd int) (*os.File, error) {
	fd, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "gateway"), nil
}

func (g *Gateway) openListeners() error {
	options := []socketOption{optTransparent, {unix.SOL_SOCKET, unix.SO_MARK, sockhook.ExemptMark}, {unix.IPPROTO_IP, unix.IP_RECVORIGDSTADDR, 1}}
	version, at := "4", "127.0.0.1:0"
	if g.IPv6 { // the listeners then serve both versions
		version, at, options = "", "[::]:0", append(options, socketOption{unix.IPPROTO_IPV6, unix.IPV6_RECVORIGDSTADDR, 1})
	}
	how := net.ListenConfig{Control: setSocketOptions(options...)}
	how.SetMultipathTCP(false)
	tcp, err := how.Listen(g.ctx, "tcp"+version, at)
	if err != nil {
		return err
	}
	g.tcp = tcp.(*net.TCPListener)
	udp, err := how.ListenPacket(g.ctx, "udp"+version, at)
	if err != nil {
		return err
	}
	g.udp = udp.(*net.UDPConn)
	how.Control = setSocketOptions(socketOption{unix.SOL_SOCKET, unix.SO_MARK, sockhook.ExemptMark}, socketOption{unix.IPPROTO_IP, unix.IP_HDRINCL, 1})
	raw, err := how.ListenPacket(g.ctx, fmt.Sprint("ip4:", unix.IPPROTO_TCP), "0.0.0.0")
	if err != nil {
		return err
	}
	g.raw = raw.(*net.IPConn)
	for _, c := range []syscall.Conn{g.raw, g.udp} { // enlarge the receive buffers, for bursts
		_ = unixnet.WithFD(c, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 1<<20) })
	}
	return cmp.Or(filterSYNs(g.tcp, 0, filterDropPacket, filterKeepPacket), filterSYNs(g.raw, ipHeaderBytes, filterKeepPacket, filterDropPacket))
}

// attachSocketLookup attaches a BPF program that delivers packets for any address and port to the gateway's listeners.
func (g *Gateway) attachSocketLookup() error {
	const ctxProtocol, skPass = 12, 1
	sockets, err := ebpf.NewMap(&ebpf.MapSpec{Name: "isonomia_gate", Type: ebpf.SockMap, KeySize: 4, ValueSize: 8, MaxEntries: unix.IPPROTO_UDP + 1})
	if err != nil {
		return err
	}
	defer sockets.Close()
	for protocol, c := range map[uint32]syscall.Conn{unix.IPPROTO_TCP: g.tcp, unix.IPPROTO_UDP: g.udp} {
		if err := unixnet.WithFD(c, func(fd int) error { return sockets.Put(protocol, uint64(fd)) }); err != nil {
			return err
		}
	}
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "isonomia_gate", Type: ebpf.SkLookup, AttachType: ebpf.AttachSkLookup, License: "GPL", Instructions: asm.Instructions{
		asm.Mov.Reg(asm.R6, asm.R1), asm.LoadMem(asm.R2, asm.R6, ctxProtocol, asm.Word), asm.StoreMem(asm.R10, -4, asm.R2, asm.Word),
		asm.LoadMapPtr(asm.R1, sockets.FD()), asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -4), asm.FnMapLookupElem.Call(),
		asm.JEq.Imm(asm.R0, 0, "pass"), asm.Mov.Reg(asm.R7, asm.R0),
		asm.Mov.Reg(asm.R1, asm.R6), asm.Mov.Reg(asm.R2, asm.R7), asm.Mov.Imm(asm.R3, 0), asm.FnSkAssign.Call(),
		asm.Mov.Reg(asm.R1, asm.R7), asm.FnSkRelease.Call(),
		asm.Mov.Imm(asm.R0, skPass).WithSymbol("pass"), asm.Return(),
	}})
	if err != nil {
		return err
	}
	defer p.Close()
	attached, err := link.AttachNetNs(int(g.outer.Fd()), p)
	if err != nil {
		return err
	}
	defer attached.Close()
	g.socketLookupLink, err = dupFile(attached.FD())
	return err
}

func (g *Gateway) loopUntilClosed(step func() error) {
	for g.ctx.Err() == nil {
		if step() != nil {
			time.Sleep(errorPause)
		}
	}
}

// close stops the gateway, but lets open connections end by themselves. The namespaces disappear with the last connection.
func (g *Gateway) close() {
	g.end()
	g.set.removeRoutes(g)
	g.refuseDatagrams()
	g.socketLookupLink.Close()
	g.tcp.Close()
	if g.udp != nil {
		g.udp.Close()
	}
	if g.raw != nil {
		g.raw.Close()
	}
	g.outer.Close()
	g.inner.Close()
}

// Inside calls f in the container's network namespace.
func (g *Gateway) Inside(f func()) {
	_ = inNamespace(g.inner, func() error { f(); return nil }) // an error means that the container has ended, and so has no sockets for f to inspect
}

// OwnAddresses returns the addresses of the container's interface.
func (g *Gateway) OwnAddresses() []netip.Addr { return routing.OwnAddresses(g.Addresses) }

// Dial connects to a port of the container, which sees client as the source address, or the gateway's address if it could not reply to client. Another
// container is given by its address in state.ContainerRange, and is seen with its address in a network that the two share.
func (g *Gateway) Dial(ctx context.Context, datagrams bool, client netip.Addr, port uint16) (c net.Conn, err error) {
	for _, path := range g.pathsFrom(client) { // a server may listen at only one of the addresses
		c, err = g.dialFromGatewayNamespace(ctx, datagrams, netip.AddrPortFrom(path.From, 0), netip.AddrPortFrom(path.To, port))
		if !errors.Is(err, syscall.ECONNREFUSED) {
			break
		}
	}
	return c, err
}

// Join relays between two TCP connections in the background. The relay survives an in-place upgrade of the keeper (process supervisor).
func (g *Gateway) Join(ctx context.Context, a, b net.Conn, done func()) {
	g.set.pool.Join(ctx, a.(*net.TCPConn), b.(*net.TCPConn), done)
}
