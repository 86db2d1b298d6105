// Package visitors collects the facts from which package serving decides whether outside clients can reach the published hosts. Each node reports why
// it cannot serve (Report). The leader records to which nodes the host names resolve (Lead), probes the nodes' public ports (LeadKnocks), and looks
// for redirect loops (LeadVisits).
package visitors

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Config holds the dependencies of a Watch.
type Config struct {
	Node    string // this node's id
	Log     *slog.Logger
	Changes func() (changed <-chan struct{}, stop func())
	State   func() *state.State
	Propose func(context.Context, state.Command) error // commits a command, and returns once State shows the change
	// Obstacles returns the reasons why this node cannot serve clients now. HTTPPort returns the HTTP port of its ingress.
	Obstacles func(context.Context) (obstacles []state.Obstacle, known bool)
	HTTPPort  func() int
	// LookUp returns the IP addresses of a host name. A name without DNS records is not an error.
	LookUp func(ctx context.Context, s *state.State, host string) ([]netip.Addr, error)
	// Addresses asks all nodes for the IP addresses of their machines, and returns them by node id.
	Addresses func(context.Context, *state.State) map[string][]netip.Addr
	// Knock makes the given nodes probe TCP addresses. It returns the addresses that each responding node could connect to, by node id.
	Knock func(ctx context.Context, nodes []string, addresses []netip.AddrPort) map[string][]netip.AddrPort
}

// Watch reports whether this node can serve outside clients. While the node is the leader, it also probes the other nodes and the host names.
type Watch struct {
	cfg                          Config
	portResults, redirectResults probeResults

	mu           sync.Mutex              // guards healthProbes and the fields of its values
	healthProbes map[string]*healthProbe // by node id
}

// New returns a Watch, which stays idle until Report or one of the Lead methods is called.
func New(cfg Config) *Watch {
	return &Watch{cfg: cfg, healthProbes: map[string]*healthProbe{}, portResults: probeResults{changed: make(chan struct{}, 1)}}
}

// Serves reports whether a node is supposed to serve any currently deployed ingress.
func Serves(s *state.State, node string) bool {
	n, member := s.Nodes.Get(node)
	for _, sys := range s.Systems.Refs("") {
		for _, in := range sys.Ingresses() {
			if member && !n.Left && n.Serves(sys.Name, in) {
				return true
			}
		}
	}
	return false
}
