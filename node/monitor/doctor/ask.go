package doctor

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	// Timeout is how long the agent, the keeper (process supervisor) or a disk may take to answer.
	Timeout = 8 * time.Second
	// delayBetweenPeerTests is the delay between starting connection tests of two peers. Simultaneous handshakes would inflate the measured round trips.
	delayBetweenPeerTests = 2 * time.Millisecond
)

// Ask queries a node's API for its version, members and overview. It works without a Raft leader.
func Ask(ctx context.Context, client *api.Client) (c Cluster) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	if c.Version, c.Err = client.Version(ctx); c.Err != nil {
		return c
	}
	members, err := client.Members(ctx)
	if c.Members, c.QueryErr = members.Members, err; err == nil {
		c.Overview, c.QueryErr = client.Overview(ctx, false)
	}
	return c
}

// Peers returns the members that still belong to the cluster.
func (c Cluster) Peers() (peers []Peer) {
	for _, m := range c.Members {
		if m.Status != "left" && m.Status != "removed" && m.Address != "" {
			peers = append(peers, Peer{Name: m.Name, Address: m.Address, ClockOffset: m.ClockOffset,
				ID: m.ID, Status: m.Status, Via: m.Via, Self: m.ID == c.Version.ID})
		}
	}
	return peers
}

// Stranger tests connections to nodes from a machine that is not a cluster member, and so has no cluster keys.
var Stranger mesh.Surveyor

// Survey tests the connections to the peers and to further addresses, concurrently.
func Survey(ctx context.Context, as mesh.Surveyor, peers []Peer, further []string) []Peer {
	for _, addr := range further {
		if !slices.ContainsFunc(peers, func(p Peer) bool { return p.Address == addr }) {
			peers = append(peers, Peer{Address: addr})
		}
	}
	var wg sync.WaitGroup
	for i := range peers {
		wg.Go(func() { peers[i].testConnection(ctx, as) })
		wait.For(ctx, delayBetweenPeerTests)
	}
	wg.Wait()
	return peers
}

func (p *Peer) testConnection(ctx context.Context, as mesh.Surveyor) {
	w, err := as.Survey(ctx, p.Address)
	p.RTT, p.MTU = w.RTT, w.MTU
	p.Found = Found{Err: err, NoNode: errors.Is(err, mesh.ErrNoNode), To: w.To, DirectMTU: w.DirectMTU, RelayMTU: w.RelayMTU, PresentedID: w.ID}
	if w.HasOffset {
		p.ClockOffset = &w.Offset
	}
	if w.Cert != nil {
		p.ValidFrom, p.ValidUntil = w.Cert.NotBefore, w.Cert.NotAfter
	}
}
