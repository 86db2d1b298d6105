package routing

import (
	"context"
	"net"
	"time"
)

// Dialer is the interface through which the ingress reaches services.
type Dialer interface {
	// Route returns the current route of a target, and a channel that is closed when the routing table changes.
	Route(Target) (route Route, known bool, changed <-chan struct{})
	// DialUpstream connects to one upstream, on this node or through the proxy of another. After an error no instance has seen the
	// connection, so another upstream may be tried.
	DialUpstream(ctx context.Context, target Target, upstream Upstream) (net.Conn, error)
	// Entrance says whether outside clients of the sites should use this node (see Table.Entrance). It does not wait for an unresponsive node.
	Entrance(ctx context.Context, sites []Site) Entrance
}

// PoolAge is how long the ingress reuses a connection to a service for new requests. An instance that is about to stop must wait longer than this.
const PoolAge = 2 * time.Second
