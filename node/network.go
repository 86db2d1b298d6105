package node

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/isonomia-mesh/isonomia/node/net/forward"
	"github.com/isonomia-mesh/isonomia/node/net/network"
	"github.com/isonomia-mesh/isonomia/node/net/proxy"
)

// IngressPorts are the ports on which a node serves ingresses.
type IngressPorts = network.Ports

// RunProxy is the main function of the proxy process, which only the keeper (process supervisor) can start.
func RunProxy(dir string) error { return proxy.Main(dir) }

func (n *Node) openNetwork(context.Context) error {
	credentials, err := forward.Credentials(n.id.Key)
	if err != nil {
		return err
	}
	address, _ := netip.ParseAddr(n.cfg.IngressAddress) // the zero address if none is configured
	n.network = network.New(network.Config{Dir: n.cfg.Dir, Node: n.id.ID, Bind: n.cfg.Bind, Ports: n.cfg.Ingress, Address: address.Unmap(), Credentials: credentials,
		Keeper: n.keeper, Relay: n.relay, Secret: n.vault.IngressValue, Log: n.log, CloseNodePorts: n.cfg.CloseNodePorts})
	return nil
}

func checkIngressAddress(text string) error {
	if _, err := netip.ParseAddr(text); err != nil && text != "" {
		return fmt.Errorf("%q is not an IP address: give an address of this machine, without a port (--ingress-address)", text)
	}
	return nil
}
