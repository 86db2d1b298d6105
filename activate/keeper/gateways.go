package keeper

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/gateway"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// containerGateways manages the network gateways of the keeper's containers. See activate/net/gateway/DESIGN.md.
type containerGateways struct {
	*gateway.Set
	listenFailed atomic.Bool // the last attempt to open entries has failed

	mu      sync.Mutex        // guards entries
	entries *net.UnixListener // the socket on which the proxy asks for connections to instances; nil until the first container or proxy starts
}

// connectContainerNetwork gives a network to a container whose program does not run yet.
func (k *keeper) connectContainerNetwork(in *instance, namespace *os.File) error {
	s, options := in.spec, in.spec.Launch.Container
	if options.HostNetwork { // the BPF hooks treat a container on the host network like a plain process
		return nil
	}
	group, _ := in.group.Dirs()
	if err := sockhook.LetBind(group, state.VirtualAddress(state.FullName(s.System, s.Service)), routing.OwnAddresses(s.Addresses)[0]); err != nil {
		return err
	}
	if err := sockhook.GiveNameServer(group); err != nil || in.joined != nil {
		return err
	}
	g, err := k.gateways.Open(gateway.Owner{Start: s.ID, Instance: s.Instance, System: s.System, Name: state.FullName(s.System, s.Service), Host: s.Host,
		Addresses: s.Addresses, HostGateway: s.usesHostGateway(), NameServers: nameServersOf(options), IPv6: options.IPv6}, namespace)
	k.makeContainerReachable(s)
	if err == nil && (options.HasNeighbours || options.Privileged || strings.Contains(options.Devices, rights.TunDevice)) {
		return g.RouteServicesDirectly()
	}
	return err
}

func nameServersOf(c state.Container) (servers []netip.Addr) {
	for text := range strings.FieldsSeq(c.NameServers) {
		if address, err := netip.ParseAddr(text); err == nil {
			servers = append(servers, address)
		}
	}
	return servers
}

func (s Spec) usesHostGateway() bool {
	return strings.Contains(s.Launch.Container.ExtraHosts, state.HostGateway+" ")
}

func (k *keeper) writeContainerLog(start, line string) {
	k.mu.Lock()
	in := k.instances[start]
	k.mu.Unlock()
	if in != nil && k.gateways.Of(start) != nil { // a container's gateway may outlive the container
		in.out.say("%s", line)
	}
}

// makeContainerReachable lets the service's addresses and the proxy reach a container, if it has its own network.
func (k *keeper) makeContainerReachable(s Spec) {
	if g := k.gateways.Of(s.ID); g != nil {
		k.addresses.AddContainer(s.ID, g, s.Own)
		k.openProxyDialSocket()
	}
}

func (k *keeper) openProxyDialSocket() {
	if err := k.listenForProxyDials(); err != nil {
		k.log.Warn("cannot open a socket for the proxy process, so the proxy cannot forward requests to a specific instance or to a container port that is not declared", "error", err)
	}
}

func (k *keeper) listenForProxyDials() error {
	err := k.gateways.listenForProxyDials(handoff.Dir(k.home.dir), handoff.Keeper{Dial: k.dialForProxy, Sender: k.identifySender})
	k.gateways.listenFailed.Store(err != nil)
	return err
}

func (k *keeper) identifySender(c routing.Connection) routing.Sender {
	if k.network.isLacking() { // no owner can be found, because there are no BPF rules for any service, and an old kernel does not report a socket's cgroup
		return routing.SenderMachine
	}
	return k.network.hooks.Sender(c)
}

func (k *keeper) dialForProxy(e handoff.Entry) (net.Conn, error) {
	switch {
	case e.Probe && k.addresses.Holds(e.Address):
		return nil, handoff.ErrHolds
	case e.Probe:
		return nil, handoff.ErrPasses
	case e.Address != "":
		return k.addresses.DialFor(context.Background(), e.Address, e.Index, e.Visitor)
	}
	return k.gateways.Enter(context.Background(), e)
}

func (k *keeper) disconnectContainerNetwork(in *instance) {
	k.addresses.RemoveContainer(in.spec.ID)
	k.gateways.Remove(in.spec.ID)
	if in.joined != nil {
		in.joined.gateway.RemoveNeighbour(in.spec.Instance)
	}
}

// listenForProxyDials opens the socket on which the proxy asks for connections to instances (see handoff.Enter), unless it is open.
func (g *containerGateways) listenForProxyDials(dir string, answers handoff.Keeper) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.entries != nil {
		return nil
	}
	_ = os.Mkdir(dir, 0o700)
	return underDir(dir, handoff.ContainersName, func(path string) (err error) {
		_ = os.Remove(path) // remove a stale socket that the keeper's previous binary has left
		if g.entries, err = net.ListenUnix("unixpacket", &net.UnixAddr{Name: path}); err != nil {
			return err
		}
		go serveProxyDials(g.entries, answers)
		if err := os.Chmod(path, 0o600); err != nil || os.Geteuid() != 0 {
			return err
		}
		return os.Chown(path, handoff.UID, handoff.UID)
	})
}

// closeProxyDialSocket closes the socket but leaves its file, which may belong to another keeper process by now.
func (g *containerGateways) closeProxyDialSocket() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.entries != nil {
		g.entries.SetUnlinkOnClose(false)
		g.entries.Close()
	}
}

func serveProxyDials(l *net.UnixListener, answers handoff.Keeper) {
	for {
		switch c, err := l.AcceptUnix(); {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(10 * time.Millisecond) // probably out of file descriptors
		default:
			go handoff.AnswerEntry(c, answers)
		}
	}
}

// hostsFileText returns the content of /etc/hosts for a program that runs from an image.
func (k *keeper) hostsFileText(s Spec) string {
	if s.Container == nil {
		return k.hosts.ForImage(s.Names)
	}
	address, node := routing.OwnAddresses(s.Addresses)[0].String(), routing.GatewayAddress.String()
	if s.Launch.Container.HostNetwork {
		address, node = "127.0.0.1", "127.0.0.1"
	}
	own := address + " " + s.Container.Hostname
	if domain := s.Launch.Container.Domainname; domain != "" { // the first name is the canonical one
		own += "." + domain + " " + s.Container.Hostname
	}
	if owner := s.Launch.Container.NetworkOf; owner != "" {
		own += " " + owner
	}
	if s.Service != s.Container.Hostname {
		own += " " + s.Service
	}
	extra := strings.ReplaceAll(s.Launch.Container.ExtraHosts, state.HostGateway+" ", node+" ")
	var self routing.Endpoint
	if g := k.gateways.Of(cmp.Or(s.OwnerStart, s.ID)); g != nil && s.Addresses.Cluster.IsValid() {
		self = g.Endpoint()
	}
	return k.hosts.ForContainer(s.Names, own+"\n"+extra, self)
}
