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
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	threadNamespacePath = "/proc/thread-self/ns/net"
	containerInterface  = "eth0"
	gatewayInterface    = "container"
	// gatewayInterfaceIndex must differ from the index of the container's interface, or the kernel may take a second to notice the carrier.
	gatewayInterfaceIndex = 100
	gatewaySubnetBits     = 30
	// gatewayPorts are the source ports of a gateway. They lie below a container's, so the switch never mistakes a relayed connection for a direct one.
	gatewayPorts = "1024 32767"
	// Reno is the cheapest TCP congestion control, and is in every kernel. The machine's default may be BBR, whose pacing is wasted on a veth pair.
	congestionControl = "reno"
)

// gatewaySubnet contains routing.GatewayAddress and routing.DefaultContainerAddress.
var gatewaySubnet = netip.PrefixFrom(routing.GatewayAddress, gatewaySubnetBits)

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
		return feature.NamespaceError(err)
	})
	return ns, err
}

// OwnAddress returns the first address of the container in whose network namespace the calling thread is.
func OwnAddress() netip.Addr {
	if link, err := netlink.LinkByName(containerInterface); err == nil {
		if all, _ := netlink.AddrList(link, unix.AF_INET); len(all) > 0 {
			first, _ := netip.AddrFromSlice(all[0].IP)
			return first.Unmap()
		}
	}
	return routing.DefaultContainerAddress
}

// addVethPair creates an interface in the current network namespace, whose other end is in peer.
func addVethPair(name string, index int, peer *os.File, peerName string) error {
	pair := netlink.NewVeth(netlink.NewLinkAttrs())
	pair.Name, pair.Index, pair.PeerName, pair.PeerNamespace = name, index, peerName, netlink.NsFd(peer.Fd())
	if err := netlink.LinkAdd(pair); err != nil {
		return fmt.Errorf("create a veth pair: %w", err)
	}
	return nil
}

// connectNamespaces gives the container and its gateway their interfaces. A container with addresses of its own is connected through the switch.
func (g *Gateway) connectNamespaces() (err error) {
	if g.Addresses.Cluster.IsValid() {
		err = feature.WithBPF(func() (err error) {
			g.port, err = g.set.connectToSwitch(g.inner, g.outer)
			return err
		})
		if !feature.IsLack(err) {
			return err
		}
		g.port = 0
		g.set.logLater(g.Start, fmt.Sprintf("connections to other containers are slow, because the kernel cannot pass them on directly: %v", err))
	}
	return inNamespace(g.outer, func() error { return addVethPair(gatewayInterface, gatewayInterfaceIndex, g.inner, containerInterface) })
}

var everywhere = &net.IPNet{IP: net.IPv4zero, Mask: net.CIDRMask(0, 32)}

// configureGateway must run in the gateway's namespace. It makes every address local there, except the container's.
func (g *Gateway) configureGateway() error {
	const loopbackIndex = 1
	_ = os.WriteFile("/proc/sys/net/ipv4/icmp_echo_ignore_all", []byte("1"), 0) // otherwise the kernel would answer pings for hosts that are down
	_ = os.WriteFile("/proc/sys/net/ipv4/tcp_congestion_control", []byte(congestionControl), 0)
	_ = os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte(gatewayPorts), 0)
	link, err := g.configureInterface(gatewayInterface, netip.PrefixFrom(routing.GatewayAddress, 32))
	if err != nil {
		return err
	}
	routes := []netlink.Route{{Dst: everywhere, Type: unix.RTN_LOCAL, Scope: netlink.SCOPE_HOST, LinkIndex: loopbackIndex}}
	for _, own := range g.OwnAddresses() {
		routes = append(routes, netlink.Route{Dst: ipNet(netip.PrefixFrom(own, 32)), LinkIndex: link, Scope: netlink.SCOPE_LINK})
	}
	return addRoutes(routes)
}

// configureContainer must run in the container's namespace. As under Docker, the default route leads to the gateway of the first network.
func (g *Gateway) configureContainer() error {
	var prefixes []netip.Prefix
	router := routing.GatewayAddress
	for i, subnet := range g.Addresses.Subnets {
		if prefixes = append(prefixes, subnet.Prefix); i == 0 && subnet.Gateway.IsValid() {
			router = subnet.Gateway
		}
	}
	if g.Addresses.Cluster.IsValid() {
		prefixes = append(prefixes, netip.PrefixFrom(g.Addresses.Cluster, state.ContainerRange.Bits()))
	} else {
		prefixes = append(prefixes, netip.PrefixFrom(routing.DefaultContainerAddress, gatewaySubnetBits))
	}
	link, err := g.configureInterface(containerInterface, prefixes...)
	if err != nil {
		return err
	}
	var routes []netlink.Route
	for _, p := range prefixes {
		routes = append(routes, netlink.Route{Dst: ipNet(p.Masked()), LinkIndex: link, Scope: netlink.SCOPE_LINK, Protocol: unix.RTPROT_KERNEL, Src: p.Addr().AsSlice(), Congctl: congestionControl})
	}
	return addRoutes(append(routes, netlink.Route{Dst: everywhere, Gw: router.AsSlice(), Src: prefixes[0].Addr().AsSlice(), Congctl: congestionControl}))
}

// configureInterface starts an interface and the loopback device, and returns the interface's index.
func (g *Gateway) configureInterface(name string, addresses ...netip.Prefix) (int, error) {
	disableIPv6(name)
	link, err := netlink.LinkByName(name)
	if err != nil {
		return 0, err
	}
	err = netlink.LinkSetUp(&netlink.Device{Name: "lo"})
	if err == nil && g.port != 0 { // the switch needs no hardware addresses
		err = netlink.LinkSetARPOff(link)
	}
	for _, address := range addresses {
		if err == nil {
			err = netlink.AddrAdd(link, &netlink.Addr{IPNet: ipNet(address)})
		}
	}
	if err == nil {
		err = netlink.LinkSetUp(link)
	}
	return link.Attrs().Index, err
}

func disableIPv6(name string) {
	_ = os.WriteFile("/proc/sys/net/ipv6/conf/"+name+"/disable_ipv6", []byte("1"), 0) // the file is missing if the kernel has no IPv6
}

// addRoutes adds routes, or replaces those that the kernel has made for an interface's addresses.
func addRoutes(routes []netlink.Route) error {
	for _, route := range routes {
		if err := netlink.RouteReplace(&route); err != nil {
			return fmt.Errorf("add a route to %s: %w", route.Dst, err)
		}
	}
	return nil
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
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
	family, kind, fd := unix.AF_INET, unix.SOCK_STREAM, 0
	if to.Addr().Is6() {
		family = unix.AF_INET6
	}
	if datagrams {
		kind = unix.SOCK_DGRAM
	}
	err := inNamespace(g.outer, func() (err error) {
		fd, err = unix.Socket(family, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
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
	if at.Addr().Is6() {
		return &unix.SockaddrInet6{Addr: at.Addr().As16(), Port: int(at.Port())}
	}
	return &unix.SockaddrInet4{Addr: at.Addr().As4(), Port: int(at.Port())}
}
