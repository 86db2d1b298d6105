package gateway

import (
	"fmt"
	"net"
	"os"

	"github.com/vishvananda/netlink"

	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

// This file supports containers that run a VPN, and other containers that share such a container's network.

var virtualAddresses = &net.IPNet{IP: net.IPv4(240, 0, 0, 0), Mask: net.CIDRMask(5, 32)}

// RouteServicesDirectly adds an on-link route for the services' virtual addresses in the container. A VPN client then keeps them out of its tunnel,
// as it does for the subnet of a Docker network.
func (g *Gateway) RouteServicesDirectly() error {
	err := inNamespace(g.inner, func() error {
		link, err := netlink.LinkByName(containerInterface)
		if err != nil {
			return err
		}
		return netlink.RouteAdd(&netlink.Route{Dst: virtualAddresses, LinkIndex: link.Attrs().Index, Scope: netlink.SCOPE_LINK, Src: g.OwnAddresses()[0].AsSlice(), Congctl: congestionControl})
	})
	if err != nil {
		return fmt.Errorf("add a route to the addresses of services: %w", err)
	}
	return nil
}

// Namespace opens the network namespace of the container. The caller must close the file.
func (g *Gateway) Namespace() (ns *os.File, err error) {
	err = unixnet.WithFD(g.inner, func(fd int) (err error) {
		ns, err = dupFile(fd)
		return err
	})
	return ns, err
}

// AddNeighbour registers another instance that shares this gateway's network, so that Enter reaches it. From then on, the gateway opens connections
// only while ownerRuns is true: the owner's VPN ends with it, and traffic would leak through the default route.
func (g *Gateway) AddNeighbour(instance string, ownerRuns func() bool) {
	g.set.mu.Lock()
	defer g.set.mu.Unlock()
	g.set.byInstance[instance] = g
	g.neighbours++
	g.ownerRuns.Store(&ownerRuns)
}

// RemoveNeighbour undoes AddNeighbour. If the network's owner has ended, the gateway keeps refusing connections, as packets may still be queued.
func (g *Gateway) RemoveNeighbour(instance string) {
	isOpen := g.mayOpenConnections()
	g.set.mu.Lock()
	defer g.set.mu.Unlock()
	if g.set.byInstance[instance] == g {
		delete(g.set.byInstance, instance)
	}
	if g.neighbours--; g.neighbours == 0 && isOpen {
		g.ownerRuns.Store(nil)
	}
}

// mayOpenConnections reports whether the gateway may open new connections. It may not after the owner of a shared network has ended.
func (g *Gateway) mayOpenConnections() bool {
	ownerRuns := g.ownerRuns.Load()
	return ownerRuns == nil || (*ownerRuns)()
}
