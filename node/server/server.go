// Package server serves the API: to people on the node's socket or on their own machines, and to other nodes.
//
// routes.go has the routes of the public API, with the right that each needs. peers.go has the handlers of the calls between nodes.
package server

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/build"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/content"
	"github.com/isonomia-mesh/isonomia/node/events"
	"github.com/isonomia-mesh/isonomia/node/fresh"
	"github.com/isonomia-mesh/isonomia/node/internal/api/resumable"
	"github.com/isonomia-mesh/isonomia/node/internal/data/backup"
	"github.com/isonomia-mesh/isonomia/node/internal/data/drill"
	"github.com/isonomia-mesh/isonomia/node/internal/data/gc"
	"github.com/isonomia-mesh/isonomia/node/internal/data/recovery"
	"github.com/isonomia-mesh/isonomia/node/internal/data/snapshotter"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/alerts"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/usage"
	"github.com/isonomia-mesh/isonomia/node/internal/net/certificates"
	"github.com/isonomia-mesh/isonomia/node/internal/net/network"
	"github.com/isonomia-mesh/isonomia/node/internal/net/steering"
	"github.com/isonomia-mesh/isonomia/node/internal/net/visitors"
	"github.com/isonomia-mesh/isonomia/node/rebuild"
	"github.com/isonomia-mesh/isonomia/node/relay"
	"github.com/isonomia-mesh/isonomia/node/secrets"
	"github.com/isonomia-mesh/isonomia/node/trust"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Config is what a Server needs. All of it must be set, unless it is marked as optional.
type Config struct {
	Dir     string     // the data directory
	Version string     // of this program
	Keeper  func() int // returns the process id of this node's keeper

	Log           *slog.Logger
	Cluster       *cluster.Client
	Store         *snapshotstore.Store
	States        *data.Store
	Agent         *agent.Agent
	Content       *content.Store
	Builds        *build.Builder
	Relay         *relay.Relay
	Rebuild       *rebuild.Rebuilder
	Upkeep        *trust.Upkeep
	Vault         *secrets.Vault
	Events, Audit *events.Log

	Deployer  *change.Deployer
	Restorer  *change.Restorer
	Nodes     *change.Nodes
	Images    change.Images
	Snapshots *snapshotter.Snapshotter
	Collector *gc.Collector
	Recoverer *recovery.Recoverer

	Emit, Record func(api.Event)                      // add to Events and to Audit
	Barred       func(node string) error              // returns an error for a node that was removed
	FaultOf      func(state.Node, mesh.Member) string // returns a member's fault in words; "" if it has none
	GrantLease   func(ctx context.Context, node string, epoch uint64) error

	Network   *network.Network            // optional
	GoneSince func(node string) time.Time // optional: returns since when a node has been down or away

	AllowRoot bool // optional: the command of a receiver may run as root

	CheckImages ImageChecker // optional
}

// Server answers the API, for people and for other nodes.
type Server struct {
	cfg     Config
	cluster *cluster.Client
	wanted  *wantedServicesCache
	costs   failureCostCache
	members *members
	drills  *drill.Service
	alerts  *alerts.Alerter
	streams *streams
	door    vaultDoor
	backups *backup.Manager

	meter     *usage.Meter
	pressures pressureReports
	endpoints metricsEndpointCache
	poll      healthPollCache
	imports   resumable.Uploads
	listener  atomic.Pointer[health.Listener] // for HTTPS

	certificates *certificates.Manager
	visitors     *visitors.Watch
	steering     *steering.Manager

	stopping <-chan struct{} // closed when Serve is to end
}

// New returns a Server that answers nothing before Serve.
func New(cfg Config) *Server {
	n := &Server{cfg: cfg, cluster: cfg.Cluster, wanted: &wantedServicesCache{bySystem: map[string]wantedServicesCacheEntry{}},
		members: &members{cluster: cfg.Cluster, faultOf: cfg.FaultOf},
		streams: &streams{dir: cfg.Dir, log: cfg.Log, cluster: cfg.Cluster, events: cfg.Events, audit: cfg.Audit}}
	n.meter, n.endpoints.bySystem = n.newUsageMeter(), map[string]cachedMetricsEndpoints{}
	n.alerts = n.newAlerter()
	n.door = vaultDoor{cfg.Cluster, cfg.Vault}
	n.drills = drill.New(drill.Config{Node: n.cluster.Self, Replica: n.cluster.Raft, Peers: n.cluster.Peers, Store: cfg.Store, ManagersKeys: cfg.Upkeep.ManagersKeys,
		Run: cfg.Agent.Drill, MemoryUse: n.memoryUseByService, Emit: cfg.Emit, Log: cfg.Log})
	n.backups = n.newBackupManager()
	n.visitors = n.newReachabilityWatch()
	n.certificates, n.steering = n.newCertificates(), n.newSteering()
	return n
}

// Serve answers on the socket and on the mesh until ctx ends or a listener fails. People's requests wait for start.
func (n *Server) Serve(ctx context.Context, socket net.Listener, start fresh.Start) error {
	g, ctx := errgroup.WithContext(ctx)
	n.stopping = ctx.Done()
	defer n.imports.Close()
	g.Go(func() error { return n.servePeers(ctx) })
	g.Go(func() error { return n.servePeople(ctx, start) })
	g.Go(func() error { return n.serveSocket(ctx, socket, start) })
	return g.Wait()
}

// Loops returns the work behind the API: usage, alerts, certificates, visitors and their ways, drills and backups. The node runs each beside Serve.
func (n *Server) Loops() []func(context.Context) error {
	asLeader := func(lead func(ctx context.Context, term uint64)) func(context.Context) error {
		return func(ctx context.Context) error { n.cluster.Raft.Lead(ctx, lead); return nil }
	}
	return []func(context.Context) error{n.meter.Run, n.pollVoterPressure, n.alerts.Run, n.certificates.Run, n.visitors.Report, n.steering.Hold,
		asLeader(n.steering.LeadRecords), asLeader(n.steering.LeadAddresses), asLeader(n.visitors.LeadKnocks), asLeader(n.visitors.LeadVisits),
		asLeader(n.certificates.Lead), asLeader(n.visitors.Lead), asLeader(n.drills.Lead), asLeader(n.backups.Lead)}
}

// Run runs Serve and the Loops, for a program that does not start them itself.
func (n *Server) Run(ctx context.Context, socket net.Listener, start fresh.Start) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.Serve(ctx, socket, start) })
	for _, loop := range n.Loops() {
		g.Go(func() error { return loop(ctx) })
	}
	return g.Wait()
}

// AskKey has the leader let this node read the snapshots of a component. It returns the log index from which that holds.
func (n *Server) AskKey(ctx context.Context, component string) (uint64, error) {
	return n.door.askKey(ctx, component)
}
