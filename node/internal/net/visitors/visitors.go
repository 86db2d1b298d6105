// Package visitors keeps the facts from which package serving judges the published hosts. Each node reports what keeps it from
// serving (Report), and the leader records where the hosts' names lead (Lead) and comes the visitor's way (LeadKnocks, LeadVisits).
package visitors

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Config is what a Watch needs.
type Config struct {
	Node    string // id
	Log     *slog.Logger
	Changes func() (changed <-chan struct{}, stop func())
	State   func() *state.State
	Propose func(context.Context, state.Command) error // returns once State has the change
	// Obstacles looks at this node once, and HTTPPort is that of its ingress.
	Obstacles func(context.Context) (obstacles []state.Obstacle, known bool)
	HTTPPort  func() int
	// LookUp returns the addresses of a host; none if it has no record.
	LookUp func(ctx context.Context, s *state.State, host string) ([]netip.Addr, error)
	// Addresses asks the nodes for those of their machines, by node id.
	Addresses func(context.Context, *state.State) map[string][]netip.Addr
	// Knock has nodes call the function Knock, and returns the answers that come, by node id.
	Knock func(ctx context.Context, nodes []string, addresses []netip.AddrPort) map[string][]netip.AddrPort
}

// Watch has one node's part.
type Watch struct {
	cfg          Config
	doors, loops board

	mu     sync.Mutex        // guards knocks and their fields
	knocks map[string]*knock // by node id
}

// New returns a Watch that does nothing before Report and Lead.
func New(cfg Config) *Watch {
	return &Watch{cfg: cfg, knocks: map[string]*knock{}, doors: board{changed: make(chan struct{}, 1)}}
}

// Serves reports whether a node should serve an ingress that is in force.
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
