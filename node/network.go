package node

import (
	"context"

	"github.com/isonomia-mesh/isonomia/node/internal/net/forward"
	"github.com/isonomia-mesh/isonomia/node/internal/net/network"
	"github.com/isonomia-mesh/isonomia/node/internal/net/proxy"
)

// IngressPorts are the ports on which a node serves ingresses.
type IngressPorts = network.Ports

// RunProxy runs the proxy's process, which only a keeper can start.
func RunProxy(dir string) error { return proxy.Main(dir) }

func (n *Node) openNetwork(context.Context) error {
	credentials, err := forward.Credentials(n.id.Key)
	if err != nil {
		return err
	}
	n.network = network.New(network.Config{Dir: n.cfg.Dir, Node: n.id.ID, Bind: n.cfg.Bind, Ports: n.cfg.Ingress, Credentials: credentials,
		Keeper: n.keeper, Relay: n.relay, Secret: n.vault.IngressValue, Log: n.log})
	return nil
}
