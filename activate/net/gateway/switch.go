package gateway

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"time"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	maxReceivers     = 16 // of one route; a power of two
	maxSwitchRoutes  = 1 << 18
	maxDeclaredPorts = 1 << 16
	maxFragmented    = 1024 // datagrams whose fragments are under way
)

// A switchPort is the index of an interface of the switch, and also the id by which the switch knows the namespace behind that interface. A container
// has an even port, and its gateway has the next one. 0 means that a container is connected straight to its gateway.
type switchPort uint32

const (
	gatewayPortBit             = 1
	firstSwitchPort switchPort = 2 * gatewayInterfaceIndex
)

func (p switchPort) ofGateway() switchPort { return p | gatewayPortBit }

// A rank decides between receivers that have no connected socket for a packet. The highest wins.
type rank uint8

const (
	rankGateway         rank = iota
	rankRunning              // gets datagrams, but no new connections
	rankPreferred            // gets new connections
	rankEndedConnection      // has the packet's connection in TIME_WAIT
)

// The keys and values of the switch's BPF maps.
type (
	// switchPath identifies the packets from one address of a container to another address.
	switchPath struct {
		Sender   switchPort
		From, To [4]byte
	}
	switchRoute struct {
		Count     uint32
		Spread    uint32  // a hash of the packet's ports chooses one of this many receivers to be asked first
		Virtual   [4]byte // the address whose rules apply to new connections
		Gateway   receiver
		Receivers [maxReceivers]receiver
	}
	// receiver is a namespace that may have the socket for a packet.
	receiver struct {
		Port         switchPort
		From, To     [4]byte // the packet's addresses as the receiver sees them
		Rank         rank
		DeclaredRank rank // replaces Rank at a declared port whose address leads to this container
		Translates   bool // From or To differ from the packet's
		_            byte
	}
	declaredPortKey struct {
		Container switchPort
		Number    int32 // in network byte order
	}
	listenerKey struct {
		Virtual [4]byte
		Number  int32 // in network byte order
	}
	declaredPort struct {
		Called uint64 // when a client last asked for the port, in nanoseconds of CLOCK_MONOTONIC
		Leads  uint64 // 1 if the port's address leads to this container
	}
)

type switchMaps struct{ routes, declared, listened, fragments *ebpf.Map }

// containerSwitch is a network namespace between the containers and their gateways. Its BPF program hands a packet straight to another container if
// that has a socket for it. It is not safe for concurrent use.
type containerSwitch struct {
	switchMaps
	namespace *os.File
	program   *ebpf.Program
	next      switchPort
	written   map[switchPath]switchRoute
}

// openSwitch loads the program for the switch in namespace, and takes ownership of that file.
func openSwitch(namespace *os.File, next switchPort) (_ *containerSwitch, err error) {
	s := &containerSwitch{namespace: namespace, next: next, written: map[switchPath]switchRoute{}}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	const pathBytes, routeBytes = 12, routeReceivers + maxReceivers*receiverBytes
	for at, spec := range map[**ebpf.Map]*ebpf.MapSpec{
		&s.routes:    {Name: "isonomia_paths", Type: ebpf.Hash, KeySize: pathBytes, ValueSize: routeBytes, MaxEntries: maxSwitchRoutes, Flags: unix.BPF_F_NO_PREALLOC},
		&s.declared:  {Name: "isonomia_ports", Type: ebpf.Hash, KeySize: declaredPortKeySize, ValueSize: 16, MaxEntries: maxDeclaredPorts, Flags: unix.BPF_F_NO_PREALLOC},
		&s.listened:  {Name: "isonomia_heard", Type: ebpf.LRUHash, KeySize: 8, ValueSize: 4, MaxEntries: maxRememberedListeners},
		&s.fragments: {Name: "isonomia_parts", Type: ebpf.LRUHash, KeySize: pathBytes, ValueSize: 4, MaxEntries: maxFragmented},
	} {
		if *at, err = ebpf.NewMap(spec); err != nil {
			return nil, fmt.Errorf("create a BPF map: %w", err)
		}
	}
	if s.program, err = ebpf.NewProgram(&ebpf.ProgramSpec{Name: "isonomia_switch", Type: ebpf.SchedCLS, License: "GPL", Instructions: s.assemble()}); err != nil {
		return nil, fmt.Errorf("load the BPF program: %w", err)
	}
	return s, nil
}

func (s *containerSwitch) close() {
	s.program.Close()
	s.routes.Close()
	s.declared.Close()
	s.listened.Close()
	s.fragments.Close()
	s.namespace.Close()
}

// connect gives a container and its gateway one interface each, which leads to the switch. An interface disappears with its namespace.
func (s *containerSwitch) connect(container, gateway *os.File) (switchPort, error) {
	port := s.next
	s.next += 2
	return port, inNamespace(s.namespace, func() error {
		err := s.addPort(port.ofGateway(), gateway, gatewayInterface)
		if err == nil {
			err = s.addPort(port, container, containerInterface)
		}
		if err != nil { // the caller connects the two namespaces directly instead, under the same names
			_ = netlink.LinkDel(port.link())
			_ = netlink.LinkDel(port.ofGateway().link())
		}
		return err
	})
}

func (p switchPort) link() netlink.Link { return &netlink.Device{Index: int(p)} }

// addPort must run in the switch's namespace.
func (s *containerSwitch) addPort(port switchPort, peer *os.File, peerName string) error {
	if err := netlink.SetNetNsIdByFd(int(peer.Fd()), int(port)); err != nil {
		return fmt.Errorf("number a network namespace: %w", err)
	}
	name := fmt.Sprint("port", port)
	if err := addVethPair(name, int(port), peer, peerName); err != nil {
		return err
	}
	disableIPv6(name)
	if err := netlink.QdiscAdd(&netlink.Clsact{LinkIndex: int(port), Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT}); err != nil {
		return fmt.Errorf("add the queueing discipline clsact (kernel module sch_ingress): %w", err)
	}
	if err := s.attachProgram(port); err != nil {
		return err
	}
	return netlink.LinkSetUp(port.link())
}

// attachProgram must run in the switch's namespace. It atomically replaces the program of an earlier keeper.
func (s *containerSwitch) attachProgram(port switchPort) error {
	err := netlink.FilterReplace(&netlink.BpfFilter{LinkIndex: int(port), Parent: netlink.HANDLE_MIN_INGRESS, Handle: 1, Priority: 1, Protocol: unix.ETH_P_ALL,
		Fd: s.program.FD(), Name: "isonomia_switch", DirectAction: true})
	if err != nil {
		return fmt.Errorf("attach the BPF program (kernel module cls_bpf): %w", err)
	}
	return nil
}

// takeOver replaces the program on all interfaces of an inherited switch. The maps must be filled first.
func (s *containerSwitch) takeOver() error {
	return inNamespace(s.namespace, func() error {
		links, err := netlink.LinkList()
		if errors.Is(err, netlink.ErrDumpInterrupted) { // a namespace has just ended
			links, err = netlink.LinkList()
		}
		for _, link := range links {
			if port := switchPort(link.Attrs().Index); port >= firstSwitchPort {
				if failed := s.attachProgram(port); !errors.Is(failed, unix.ENODEV) {
					err = errors.Join(err, failed)
				}
			}
		}
		return err
	})
}

// setRoutes replaces all routes, and writes only those that differ.
func (s *containerSwitch) setRoutes(want map[switchPath]switchRoute) error {
	for path := range s.written {
		if _, stays := want[path]; !stays && s.routes.Delete(&path) == nil {
			delete(s.written, path)
		}
	}
	// A container must be able to reply before it gets a connection, so new routes first admit none.
	for _, isFinal := range []bool{false, true} {
		for path, route := range want {
			before, exists := s.written[path]
			if before == route {
				continue
			}
			if !isFinal && (!exists || before.Count < route.Count) {
				route = route.withoutPreferring(before)
			}
			if err := s.routes.Put(&path, &route); err != nil {
				return fmt.Errorf("add a route between containers to the kernel's BPF map: %w", err)
			}
			s.written[path] = route
		}
	}
	return nil
}

// withoutPreferring returns the route with no new connections for the receivers that before does not have.
func (r switchRoute) withoutPreferring(before switchRoute) switchRoute {
	for i := before.Count; i < r.Count; i++ {
		r.Receivers[i].Rank, r.Receivers[i].DeclaredRank = rankRunning, rankRunning
	}
	return r
}

// declarePort says whether the address of a container's declared port leads to that container.
func (s *containerSwitch) declarePort(container switchPort, number uint16, leads bool) {
	var port declaredPort
	key := declaredPortKey{container, networkOrder(number)}
	_ = s.declared.Lookup(&key, &port) // a new port has not been called
	if port.Leads = 0; leads {
		port.Leads = 1
	}
	_ = s.declared.Put(&key, &port) // if the map is full, the port is treated like an undeclared one
}

func (s *containerSwitch) forgetPort(container switchPort, number uint16) {
	_ = s.declared.Delete(&declaredPortKey{container, networkOrder(number)})
}

// hasListened reports whether the switch has led a connection to a port of a virtual address.
func (s *containerSwitch) hasListened(at netip.AddrPort) bool {
	return s.listened.Lookup(&listenerKey{at.Addr().As4(), networkOrder(at.Port())}, new(switchPort)) == nil
}

// lastCall returns how long ago another container last asked for a declared port.
func (s *containerSwitch) lastCall(container switchPort, number uint16) (ago time.Duration, ok bool) {
	var port declaredPort
	var now unix.Timespec
	if s.declared.Lookup(&declaredPortKey{container, networkOrder(number)}, &port) != nil || port.Called == 0 || unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) != nil {
		return 0, false
	}
	return max(0, time.Duration(now.Nano())-time.Duration(port.Called)), true
}
