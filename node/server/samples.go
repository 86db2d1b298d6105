package server

import (
	"context"
	"math/rand/v2"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

const maxNodesProbedPerRequest = 4 // the most nodes that one request probes, because each probe may cost a handshake

// addRoundTripsAndClockOffsets fills in the round trips and clock offsets. Gossip has measured them, unless a node is new or very far away.
func (n *members) addRoundTripsAndClockOffsets(ctx context.Context, list []api.Member) {
	ctx, cancel := context.WithTimeout(ctx, cluster.LatencyProbeTimeout)
	defer cancel()
	var unknown []string
	for _, i := range rand.Perm(len(list)) {
		id := list[i].ID
		if _, ok := n.cluster.Mesh.Sample(id); !ok && id != n.cluster.Self && n.cluster.Mesh.Status(id) == mesh.StatusAlive && len(unknown) < maxNodesProbedPerRequest {
			unknown = append(unknown, id)
		}
	}
	peer.Each(unknown, func(id string) (struct{}, error) { return struct{}{}, n.cluster.Mesh.Probe(ctx, id) })
	for i := range list {
		s, _ := n.cluster.Mesh.Sample(list[i].ID)
		list[i].RTT = s.RTT
		if s.HasOffset {
			list[i].ClockOffset = &s.Offset
		}
	}
}
