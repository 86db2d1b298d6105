package relay

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

const probeTimeout = 1500 * time.Millisecond // long enough to survive one lost SYN

// probePeers finds the nodes with instances that neither the mesh nor TCP can reach. State cannot tell: the services of a node that is marked down
// may keep running without their agent, and without a quorum no node is marked down.
func (r *Relay) probePeers(ctx context.Context, t routing.Table) {
	if r.cfg.Alive == nil {
		return
	}
	var probes sync.WaitGroup
	defer probes.Wait()
	seen := map[string]bool{"": true, t.Node: true}
	for _, route := range t.Routes {
		id := route.Node
		if seen[id] {
			continue
		}
		if seen[id] = true; r.cfg.Alive(id) || r.isNodeExpectedBack(id) {
			r.proxy.unreachable.Delete(id)
			continue
		}
		probes.Go(func() { r.proxy.unreachable.Store(id, !acceptsTCP(ctx, t.Peers[id].Addresses) && ctx.Err() == nil) })
	}
}

func (r *Relay) isNodeExpectedBack(id string) bool {
	n := r.cfg.Known().Nodes.At(id)
	return n.Away > 0 && !n.Down
}

func (r *Relay) isUnreachable(id string) bool {
	found, _ := r.proxy.unreachable.Load(id)
	unreachable, _ := found.(bool)
	return unreachable && !r.cfg.Alive(id)
}

func acceptsTCP(ctx context.Context, addresses []string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var accepted atomic.Bool
	var dials sync.WaitGroup
	for _, address := range addresses {
		dials.Go(func() {
			if c, err := new(net.Dialer).DialContext(ctx, "tcp", address); err == nil {
				accepted.Store(true)
				_ = c.Close()
				cancel()
			}
		})
	}
	dials.Wait()
	return accepted.Load()
}
