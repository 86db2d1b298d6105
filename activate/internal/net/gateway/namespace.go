package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

const (
	ownNamespace = "/proc/thread-self/ns/net"
	device       = "eth0"
	// gatewayIndex differs from that of the container's device. Otherwise the kernel may take a second to notice the carrier.
	gatewayIndex = 100
	subnetBits   = 30
	// congestionControl is the cheapest, and in every kernel. The machine's may be BBR, whose pacing is wasted on a veth pair.
	congestionControl = "reno"
)

var subnet = netip.PrefixFrom(routing.GatewayAddress, subnetBits)

// within calls f on a thread that is in a network namespace. Sockets that f opens stay there.
func within(ns *os.File, f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if unix.Gettid() == unix.Getpid() { // /proc/net shows this thread's namespace to all
		return ownthread.Run(func() error { return within(ns, f) })
	}
	home, err := unix.Open(ownNamespace, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(home)
	if err := control(ns, func(fd int) error { return unix.Setns(fd, unix.CLONE_NEWNET) }); err != nil {
		return fmt.Errorf("enter the container's network: %w", err)
	}
	err = f()
	if stuck := unix.Setns(home, unix.CLONE_NEWNET); stuck != nil {
		runtime.LockOSThread() // no other goroutine gets this thread
		return stuck
	}
	return err
}

// InProcess calls f in the network namespace of a process.
func InProcess(pid int, f func() error) error {
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", pid))
	if err != nil {
		return err
	}
	defer ns.Close()
	return within(ns, f)
}

func control(c syscall.Conn, f func(fd int) error) (failed error) {
	raw, err := c.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { failed = f(int(fd)) })
	}
	return cmp.Or(err, failed)
}

func newNamespace() (ns *os.File, err error) {
	err = ownthread.Run(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			ns, err = os.Open(ownNamespace)
		}
		return err
	})
	return ns, err
}

// wire joins the namespaces by a veth pair. In the outer one, all addresses but the container's are local.
func wire(inner, outer *os.File) error {
	const loopbackIndex = 1
	everywhere := &net.IPNet{IP: net.IPv4zero, Mask: net.CIDRMask(0, 32)}
	err := within(outer, func() error {
		pair := netlink.NewVeth(netlink.NewLinkAttrs())
		pair.Name, pair.Index, pair.PeerName, pair.PeerNamespace = "container", gatewayIndex, device, netlink.NsFd(inner.Fd())
		if err := netlink.LinkAdd(pair); err != nil {
			return fmt.Errorf("create a veth pair: %w", err)
		}
		_ = os.WriteFile("/proc/sys/net/ipv4/icmp_echo_ignore_all", []byte("1"), 0) // it would answer for hosts that are down
		_ = os.WriteFile("/proc/sys/net/ipv4/tcp_congestion_control", []byte(congestionControl), 0)
		return configure(pair.Name, routing.GatewayAddress, netlink.Route{Dst: everywhere, Type: unix.RTN_LOCAL, Scope: netlink.SCOPE_HOST, LinkIndex: loopbackIndex})
	})
	if err != nil {
		return err
	}
	return within(inner, func() error {
		return configure(device, routing.ContainerAddress, netlink.Route{Dst: everywhere, Gw: routing.GatewayAddress.AsSlice(), Congctl: congestionControl})
	})
}

func configure(name string, address netip.Addr, route netlink.Route) error {
	_ = os.WriteFile("/proc/sys/net/ipv6/conf/"+name+"/disable_ipv6", []byte("1"), 0) // missing without IPv6
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return cmp.Or(netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}),
		netlink.AddrAdd(link, &netlink.Addr{IPNet: &net.IPNet{IP: address.AsSlice(), Mask: net.CIDRMask(subnetBits, 32)}}),
		netlink.LinkSetUp(link), netlink.RouteAdd(&route))
}

// option is a socket's option and its value.
type option struct{ level, name, value int }

var (
	transparent = option{unix.IPPROTO_IP, unix.IP_TRANSPARENT, 1} // it may have any address
	latePort    = option{unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1}
)

// with returns a Control function that sets options.
func with(options ...option) func(_, _ string, c syscall.RawConn) error {
	return func(_, _ string, c syscall.RawConn) (failed error) {
		err := c.Control(func(fd uintptr) {
			for _, o := range options {
				failed = cmp.Or(failed, unix.SetsockoptInt(int(fd), o.level, o.name, o.value))
			}
		})
		return cmp.Or(err, failed)
	}
}

// dialOutside connects from the outer namespace, and from any address. It occupies no thread while it waits.
func (g *Gateway) dialOutside(ctx context.Context, datagrams bool, from, to netip.AddrPort) (net.Conn, error) {
	kind, fd := unix.SOCK_STREAM, 0
	if datagrams {
		kind = unix.SOCK_DGRAM
	}
	err := within(g.outer, func() (err error) {
		fd, err = unix.Socket(unix.AF_INET, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return nil, err
	}
	socket := os.NewFile(uintptr(fd), "gateway")
	defer socket.Close()
	raw, _ := socket.SyscallConn() // it is open
	options := []option{transparent, latePort}
	if from.Port() != 0 {
		options = append(options, option{unix.SOL_SOCKET, unix.SO_REUSEADDR, 1})
	}
	if err := cmp.Or(with(options...)("", "", raw), unix.Bind(fd, sockaddr(from))); err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	var failed error
	err = raw.Write(func(uintptr) bool { // a second connect tells how the first has ended
		if failed = unix.Connect(fd, sockaddr(to)); errors.Is(failed, unix.EINPROGRESS) {
			failed = unix.Connect(fd, sockaddr(to))
		}
		return !errors.Is(failed, unix.EALREADY)
	})
	if err := cmp.Or(err, failed); err != nil {
		return nil, err
	}
	return net.FileConn(socket)
}

func sockaddr(at netip.AddrPort) unix.Sockaddr {
	return &unix.SockaddrInet4{Addr: at.Addr().As4(), Port: int(at.Port())}
}
