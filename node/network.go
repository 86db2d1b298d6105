package node

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/isonomia-mesh/isonomia/node/monitor/machine"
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
		Keeper: n.keeper, Relay: n.relay, Secret: n.vault.IngressValue, Log: n.log})
	return nil
}

// decideNodePorts closes the machine's own ports to containers while a firewall is active, unless the configuration decides.
func (n *Node) decideNodePorts(ctx context.Context) error {
	if forced := n.cfg.CloseNodePorts; forced != nil {
		n.network.SetCloseNodePorts(*forced)
	} else {
		machine.WatchFirewall(ctx, n.network.SetCloseNodePorts)
	}
	<-ctx.Done()
	return nil
}

func checkIngressAddress(text string) error {
	if _, err := netip.ParseAddr(text); err != nil && text != "" {
		return fmt.Errorf("%q is not an IP address: give an address of this machine, without a port (--ingress-address)", text)
	}
	return nil
}
