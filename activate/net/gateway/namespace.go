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

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

const (
	threadNamespacePath = "/proc/thread-self/ns/net"
	containerInterface  = "eth0"
	// gatewayInterfaceIndex must differ from the index of the container's interface, or the kernel may take a second to notice the carrier.
	gatewayInterfaceIndex = 100
	subnetBits            = 30
	// Reno is the cheapest TCP congestion control, and is in every kernel. The machine's default may be BBR, whose pacing is wasted on a veth pair.
	congestionControl = "reno"
)

var containerSubnet = netip.PrefixFrom(routing.GatewayAddress, subnetBits)

// inNamespace calls f on a thread that has entered the network namespace ns. Sockets that f opens stay in that namespace.
func inNamespace(ns *os.File, f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if unix.Gettid() == unix.Getpid() { // avoid the main thread, whose namespace /proc/net shows to all threads
		return ownthread.Run(func() error { return inNamespace(ns, f) })
	}
	home, err := unix.Open(threadNamespacePath, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(home)
	if err := unixnet.WithFD(ns, func(fd int) error { return unix.Setns(fd, unix.CLONE_NEWNET) }); err != nil {
		return fmt.Errorf("enter the container's network: %w", err)
	}
	err = f()
	if stuck := unix.Setns(home, unix.CLONE_NEWNET); stuck != nil {
		runtime.LockOSThread() // lock the thread a second time, so that no other goroutine runs in the wrong network namespace
		return stuck
	}
	return err
}

// InProcess calls f in the network namespace of the process pid.
func InProcess(pid int, f func() error) error {
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", pid))
	if err != nil {
		return err
	}
	defer ns.Close()
	return inNamespace(ns, f)
}

func newNamespace() (ns *os.File, err error) {
	err = ownthread.Run(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			ns, err = os.Open(threadNamespacePath)
		}
		return err
	})
	return ns, err
}

// connectNamespaces joins the container's and the gateway's (outer) namespace by a veth pair. In outer, every address but the container's is local.
func connectNamespaces(inner, outer *os.File) error {
	const loopbackIndex = 1
	everywhere := &net.IPNet{IP: net.IPv4zero, Mask: net.CIDRMask(0, 32)}
	err := inNamespace(outer, func() error {
		pair := netlink.NewVeth(netlink.NewLinkAttrs())
		pair.Name, pair.Index, pair.PeerName, pair.PeerNamespace = "container", gatewayInterfaceIndex, containerInterface, netlink.NsFd(inner.Fd())
		if err := netlink.LinkAdd(pair); err != nil {
			return fmt.Errorf("create a veth pair: %w", err)
		}
		_ = os.WriteFile("/proc/sys/net/ipv4/icmp_echo_ignore_all", []byte("1"), 0) // otherwise the kernel would answer pings for hosts that are down
		_ = os.WriteFile("/proc/sys/net/ipv4/tcp_congestion_control", []byte(congestionControl), 0)
		return configureInterface(pair.Name, routing.GatewayAddress, netlink.Route{Dst: everywhere, Type: unix.RTN_LOCAL, Scope: netlink.SCOPE_HOST, LinkIndex: loopbackIndex})
	})
	if err != nil {
		return err
	}
	return inNamespace(inner, func() error {
		return configureInterface(containerInterface, routing.ContainerAddress, netlink.Route{Dst: everywhere, Gw: routing.GatewayAddress.AsSlice(), Congctl: congestionControl})
	})
}

func configureInterface(name string, address netip.Addr, route netlink.Route) error {
	_ = os.WriteFile("/proc/sys/net/ipv6/conf/"+name+"/disable_ipv6", []byte("1"), 0) // the file is missing if the kernel has no IPv6
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return cmp.Or(netlink.LinkSetUp(&netlink.Device{Name: "lo"}),
		netlink.AddrAdd(link, &netlink.Addr{IPNet: &net.IPNet{IP: address.AsSlice(), Mask: net.CIDRMask(subnetBits, 32)}}),
		netlink.LinkSetUp(link), netlink.RouteAdd(&route))
}

type socketOption struct{ level, name, value int }

var (
	optTransparent       = socketOption{unix.IPPROTO_IP, unix.IP_TRANSPARENT, 1} // lets the socket bind any IP address
	optBindAddressNoPort = socketOption{unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1}
)

func setSocketOptions(options ...socketOption) func(_, _ string, c syscall.RawConn) error {
	return func(_, _ string, c syscall.RawConn) (failed error) {
		err := c.Control(func(fd uintptr) {
			for _, o := range options {
				failed = cmp.Or(failed, unix.SetsockoptInt(int(fd), o.level, o.name, o.value))
			}
		})
		return cmp.Or(err, failed)
	}
}

// dialFromGatewayNamespace connects from the gateway's namespace, with any source address. It occupies no thread while it waits.
func (g *Gateway) dialFromGatewayNamespace(ctx context.Context, datagrams bool, from, to netip.AddrPort) (net.Conn, error) {
	kind, fd := unix.SOCK_STREAM, 0
	if datagrams {
		kind = unix.SOCK_DGRAM
	}
	err := inNamespace(g.outer, func() (err error) {
		fd, err = unix.Socket(unix.AF_INET, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return nil, err
	}
	socket := os.NewFile(uintptr(fd), "gateway")
	defer socket.Close()
	raw, _ := socket.SyscallConn() // cannot fail: the socket is open
	options := []socketOption{optTransparent, optBindAddressNoPort}
	if from.Port() != 0 {
		options = append(options, socketOption{unix.SOL_SOCKET, unix.SO_REUSEADDR, 1})
	}
	if err := cmp.Or(setSocketOptions(options...)("", "", raw), unix.Bind(fd, sockaddr(from))); err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	var failed error
	err = raw.Write(func(uintptr) bool { // a second connect call returns the result of the first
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
