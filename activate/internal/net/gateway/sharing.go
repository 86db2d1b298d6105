package gateway

import (
	"fmt"
	"net"
	"os"

	"github.com/vishvananda/netlink"
)

// This file has what a gateway does for a container that runs a VPN, and for the containers that share its network.

// virtualAddresses is the range of state.VirtualAddress.
var virtualAddresses = &net.IPNet{IP: net.IPv4(240, 0, 0, 0), Mask: net.CIDRMask(5, 32)}

// RouteServicesDirectly gives the addresses of services a route of their own, as for a local network. A VPN client then leaves
// them out of its tunnel, as it does with the subnet of a Docker network.
func (g *Gateway) RouteServicesDirectly() error {
	err := within(g.inner, func() error {
		link, err := netlink.LinkByName(device)
		if err != nil {
			return err
		}
		return netlink.RouteAdd(&netlink.Route{Dst: virtualAddresses, LinkIndex: link.Attrs().Index, Scope: netlink.SCOPE_LINK, Congctl: congestionControl})
	})
	if err != nil {
		return fmt.Errorf("add a route to the addresses of services: %w", err)
	}
	return nil
}

// Namespace opens the network namespace of the container. The caller closes the file.
func (g *Gateway) Namespace() (ns *os.File, err error) {
	err = control(g.inner, func(fd int) (err error) {
		ns, err = duplicate(fd)
		return err
	})
	return ns, err
}

// AddNeighbour makes Enter lead to this gateway for another instance too. While such a neighbour exists, the gateway makes new connections
// only if ownerRuns. A tunnel ends with its owner, and the neighbour's packets would then take the default route.
func (g *Gateway) AddNeighbour(instance string, ownerRuns func() bool) {
	g.set.mu.Lock()
	defer g.set.mu.Unlock()
	g.set.byInstance[instance] = g
	g.neighbours++
	g.ownerRuns.Store(&ownerRuns)
}

// RemoveNeighbour undoes AddNeighbour. If the owner has ended, the gateway stays closed, for packets may still be queued.
func (g *Gateway) RemoveNeighbour(instance string) {
	isOpen := g.isOpen()
	g.set.mu.Lock()
	defer g.set.mu.Unlock()
	if g.set.byInstance[instance] == g {
		delete(g.set.byInstance, instance)
	}
	if g.neighbours--; g.neighbours == 0 && isOpen {
		g.ownerRuns.Store(nil)
	}
}

// isOpen reports whether the gateway may make a new connection.
func (g *Gateway) isOpen() bool {
	ownerRuns := g.ownerRuns.Load()
	return ownerRuns == nil || (*ownerRuns)()
}
