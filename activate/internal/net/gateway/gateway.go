// Package gateway is the network of containers. Their connections end in the keeper, which makes them anew on the machine. See DESIGN.md.
package gateway

import (
	"cmp"
	"context"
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

	"github.com/isonomia-mesh/isonomia/activate/internal/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

const (
	// lastWords is how long a gateway outlives its container, whose last connection or datagram may still be queued.
	lastWords  = 2 * time.Second
	errorPause = 10 * time.Millisecond
)

// Owner describes a container.
type Owner struct {
	Start    string `json:"start"`    // the keeper's id
	Instance string `json:"instance"` // key
	System   string `json:"system"`
	Name     string `json:"name"` // the full name of its service
	Host     string `json:"host"` // of its node
	// HostGateway says that it declares an extra host with the address state.HostGateway.
	HostGateway bool `json:"-"`
}

// Gateway connects one container.
type Gateway struct {
	Owner
	set *Set
	ctx context.Context
	end context.CancelFunc

	inner, outer *os.File // network namespaces
	steering     *os.File // the BPF link that leads all ports to tcp and udp
	tcp          *net.TCPListener
	udp          *net.UDPConn
	raw          *net.IPConn // sees and repeats SYNs
	icmp         *net.IPConn // gets echo requests, and sends their replies

	mu      sync.Mutex // guards what follows
	pending map[ends]*attempt
	flows   map[ends]*flow
	pings   map[pingKey]*ping

	reported      map[string]bool // the refused ports that its log has named
	reportedSince time.Time

	neighbours int                         // guarded by the mu of set
	ownerRuns  atomic.Pointer[func() bool] // nil without neighbours
}

// ends identify a connection or a flow.
type ends struct{ from, to netip.AddrPort }

func (g *Gateway) build(container *os.File) (err error) {
	if g.inner, err = duplicate(int(container.Fd())); err != nil {
		return err
	}
	if g.outer, err = newNamespace(); err != nil {
		return err
	}
	if err := wire(g.inner, g.outer); err != nil {
		return err
	}
	if err := within(g.outer, g.listen); err != nil {
		return err
	}
	if err := g.steer(); err != nil {
		return fmt.Errorf("attach the BPF program for socket lookup: %w", err)
	}
	return nil
}

func duplicate(fd int) (*os.File, error) {
	fd, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "gateway"), nil
}

func (g *Gateway) listen() error {
	how := net.ListenConfig{Control: with(transparent, option{unix.SOL_SOCKET, unix.SO_MARK, sockhook.ExemptMark}, option{unix.IPPROTO_IP, unix.IP_RECVORIGDSTADDR, 1})}
	how.SetMultipathTCP(false)
	tcp, err := how.Listen(g.ctx, "tcp4", "127.0.0.1:0")
	if err != nil {
		return err
	}
	g.tcp = tcp.(*net.TCPListener)
	udp, err := how.ListenPacket(g.ctx, "udp4", "127.0.0.1:0")
	if err != nil {
		return err
	}
	g.udp = udp.(*net.UDPConn)
	how.Control = with(option{unix.SOL_SOCKET, unix.SO_MARK, sockhook.ExemptMark}, option{unix.IPPROTO_IP, unix.IP_HDRINCL, 1})
	raw, err := how.ListenPacket(g.ctx, fmt.Sprint("ip4:", unix.IPPROTO_TCP), "0.0.0.0")
	if err != nil {
		return err
	}
	g.raw = raw.(*net.IPConn)
	for _, c := range []syscall.Conn{g.raw, g.udp} { // for bursts
		_ = control(c, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 1<<20) })
	}
	return cmp.Or(filterSYNs(g.tcp, 0, dropPacket, keepPacket), filterSYNs(g.raw, ipHeader, keepPacket, dropPacket))
}

// steer has the listeners get what is sent to any address and port.
func (g *Gateway) steer() error {
	const ctxProtocol, skPass = 12, 1
	sockets, err := ebpf.NewMap(&ebpf.MapSpec{Name: "isonomia_gate", Type: ebpf.SockMap, KeySize: 4, ValueSize: 8, MaxEntries: unix.IPPROTO_UDP + 1})
	if err != nil {
		return err
	}
	defer sockets.Close()
	for protocol, c := range map[uint32]syscall.Conn{unix.IPPROTO_TCP: g.tcp, unix.IPPROTO_UDP: g.udp} {
		if err := control(c, func(fd int) error { return sockets.Put(protocol, uint64(fd)) }); err != nil {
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
	g.steering, err = duplicate(attached.FD())
	return err
}

// repeat calls step until the gateway is closed.
func (g *Gateway) repeat(step func() error) {
	for g.ctx.Err() == nil {
		if step() != nil {
			time.Sleep(errorPause)
		}
	}
}

// close leaves open connections to end by themselves. The namespaces go with the last of them.
func (g *Gateway) close() {
	g.end()
	g.steering.Close()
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
	_ = within(g.inner, func() error { f(); return nil }) // a container that has ended has no sockets
}

// Dial connects to a port of the container. That sees the client's address, or the gateway's if it could not answer there.
func (g *Gateway) Dial(ctx context.Context, datagrams bool, client netip.Addr, port uint16) (net.Conn, error) {
	if client = client.Unmap(); !client.Is4() || !client.IsGlobalUnicast() || subnet.Contains(client) {
		client = routing.GatewayAddress
	}
	return g.dialOutside(ctx, datagrams, netip.AddrPortFrom(client, 0), netip.AddrPortFrom(routing.ContainerAddress, port))
}

// Join relays between two TCP connections in the background, also through an upgrade of the keeper.
func (g *Gateway) Join(ctx context.Context, a, b net.Conn, done func()) {
	g.set.pool.Join(ctx, a.(*net.TCPConn), b.(*net.TCPConn), done)
}
