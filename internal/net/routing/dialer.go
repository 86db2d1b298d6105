package routing

import (
	"context"
	"net"
	"time"
)

// Dialer is what the ingress needs of the proxy to reach services.
type Dialer interface {
	// Route returns the present route of a target, and a channel that is closed when the table changes.
	Route(Target) (route Route, known bool, changed <-chan struct{})
	// DialUpstream connects to one upstream, on this node or through the proxy of another. After an error no instance has seen the
	// connection, so another upstream may be tried.
	DialUpstream(ctx context.Context, target Target, upstream Upstream) (net.Conn, error)
	// Entrance is Table.Entrance with the present table and ways. It does not wait for a silent node.
	Entrance(ctx context.Context, sites []Site) Entrance
}

// PoolAge is how long the ingress sends new requests over a connection to a service. An instance that is about to stop must wait longer.
const PoolAge = 2 * time.Second
