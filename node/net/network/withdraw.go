package network

import (
	"context"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/node/net/proxy"
)

// Withdraw makes this node's instances the last resort of their routes, so that the proxy sends clients to other nodes. Call it after Run has
// returned, when the machine shuts down: State shows the shutdown only after the instances have stopped.
func (n *Network) Withdraw(ctx context.Context) {
	routes := n.newConfigApplier().stored
	if len(routes.Table.Routes) == 0 {
		return
	}
	routes.Table.Draining = true
	for _, route := range routes.Table.Routes {
		if i := slices.IndexFunc(route.Upstreams, func(u routing.Upstream) bool { return u.Node == n.cfg.Node }); i >= 0 {
			route.Upstreams[i].LastResort = true
			for ; i+1 < len(route.Upstreams) && !route.Upstreams[i+1].LastResort; i++ {
				route.Upstreams[i], route.Upstreams[i+1] = route.Upstreams[i+1], route.Upstreams[i]
			}
		}
	}
	if err := n.files.writeAndSendToProxy(ctx, proxy.FileRoutes, routes); err != nil {
		n.cfg.Log.Warn("cannot redirect clients to other nodes", "err", err)
	}
}
