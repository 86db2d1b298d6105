// Package server serves the API: to people on the node's socket or on their own machines, and to other nodes.
//
// routes.go has the routes of the public API, with the right that each needs. peers.go has the handlers of the calls between nodes.
package server

import (
	"context"
	"log/slog"
	"net"
	"sync"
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
	"github.com/isonomia-mesh/isonomia/node/content"
	"github.com/isonomia-mesh/isonomia/node/events"
	"github.com/isonomia-mesh/isonomia/node/fresh"
	"github.com/isonomia-mesh/isonomia/node/internal/api/resumable"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/data/backup"
	"github.com/isonomia-mesh/isonomia/node/internal/data/drill"
	"github.com/isonomia-mesh/isonomia/node/internal/data/recovery"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/alerts"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/usage"
	"github.com/isonomia-mesh/isonomia/node/internal/net/certificates"
	"github.com/isonomia-mesh/isonomia/node/internal/net/network"
	"github.com/isonomia-mesh/isonomia/node/internal/net/steering"
	"github.com/isonomia-mesh/isonomia/node/internal/net/visitors"
	"github.com/isonomia-mesh/isonomia/node/journal"
	"github.com/isonomia-mesh/isonomia/node/peer"
	"github.com/isonomia-mesh/isonomia/node/rebuild"
	"github.com/isonomia-mesh/isonomia/node/relay"
	"github.com/isonomia-mesh/isonomia/node/secrets"
	"github.com/isonomia-mesh/isonomia/node/trust"
	"github.com/isonomia-mesh/isonomia/raftfsm"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Config is what a Server needs. All of it must be set, unless it is marked as optional.
type Config struct {
	Dir     string     // the data directory
	Name    string     // of this node
	Version string     // of this program
	Keeper  func() int // returns the process id of this node's keeper

	Log           *slog.Logger
	Identity      *mesh.Identity
	Mesh          *mesh.Mesh
	Replica       Replica
	Store         *snapshotstore.Store
	Peers         *peer.Client
	States        *data.Store
	Agent         *agent.Agent
	Content       *content.Store
	Builds        *build.Builder
	Relay         *relay.Relay
	Rebuild       *rebuild.Rebuilder
	Upkeep        *trust.Upkeep
	Vault         *secrets.Vault
	Events, Audit *events.Log

	Emit, Record func(api.Event)                      // add to Events and to Audit
	Barred       func(node string) error              // returns an error for a node that was removed
	FaultOf      func(state.Node, mesh.Member) string // returns a member's fault in words; "" if it has none
	GrantLease   func(ctx context.Context, node string, epoch uint64) error

	Network   *network.Network            // optional
	Journal   journal.File                // optional: its time is the age of Known
	Known     func() *state.State         // optional: see journal.File.Recall
	GoneSince func(node string) time.Time // optional: returns since when a node has been down or away

	LookAgain func(context.Context) error // optional: returns when this node has examined its machine anew, and announced any change

	AllowRoot bool // optional: the command of a receiver may run as root

	CheckImages ImageChecker // optional
}

// Server answers the API, for people and for other nodes.
type Server struct {
	cfg     Config
	known   *localStateView
	wanted  *wantedServicesCache
	costs   failureCostCache
	members *members
	deploys *deploys
	drills  *drill.Service
	alerts  *alerts.Alerter
	streams *streams
	door    vaultDoor
	backups *backup.Manager
	fsm     *raftfsm.Node
	id      *mesh.Identity

	nodes   rpc.Cluster
	present rpc.Cluster // skips the nodes that are gone

	meter     *usage.Meter
	pressures pressureReports
	endpoints metricsEndpointCache
	recoverer *recovery.Recoverer
	poll      healthPollCache
	imports   resumable.Uploads
	listener  atomic.Pointer[health.Listener] // for HTTPS

	certificates *certificates.Manager
	visitors     *visitors.Watch
	steering     *steering.Manager

	stopping <-chan struct{} // closed when Serve is to end
	leaving  sync.Mutex      // held while a node is taken out: a sequence and its client may both ask for that
}

// New returns a Server that answers nothing before Serve.
func New(cfg Config) *Server {
	id, fsm := cfg.Identity, cfg.Replica.Node
	known := &localStateView{fsm: fsm, journal: cfg.Journal, recall: cfg.Known}
	nodes := newRPCCluster(cfg, known)
	n := &Server{cfg: cfg, nodes: nodes, id: id, fsm: fsm, known: known, wanted: &wantedServicesCache{bySystem: map[string]wantedServicesCacheEntry{}},
		members: &members{id: id, mesh: cfg.Mesh, fsm: fsm, known: known, disk: cfg.Replica.Disk, faultOf: cfg.FaultOf},
		deploys: &deploys{dir: cfg.Dir, id: id, fsm: fsm, mesh: cfg.Mesh, nodes: nodes, content: cfg.Content, vault: cfg.Vault, emit: cfg.Emit, hasFiles: cfg.Agent.HasFiles, checkNewPath: cfg.Agent.CheckNewPath, snapshotCosts: cfg.Agent.HandleForecast},
		streams: &streams{dir: cfg.Dir, name: cfg.Name, log: cfg.Log, id: id, mesh: cfg.Mesh, known: known, peers: cfg.Peers, events: cfg.Events, audit: cfg.Audit}}
	n.present = nodes.Skipping(n.skipReasonIfUnresponsive)
	n.recoverer = newRecoverer(cfg)
	n.meter, n.endpoints.bySystem = n.newUsageMeter(), map[string]cachedMetricsEndpoints{}
	n.alerts = n.newAlerter()
	n.door = vaultDoor{fsm, nodes, cfg.Vault, n.Propose}
	n.drills = drill.New(drill.Config{Node: id.ID, Replica: fsm, Peers: cfg.Peers, Store: cfg.Store, ManagersKeys: cfg.Upkeep.ManagersKeys,
		Run: cfg.Agent.Drill, MemoryUse: n.memoryUseByService, Emit: cfg.Emit, Log: cfg.Log})
	n.backups = n.newBackupManager()
	n.visitors, n.deploys.takenPorts = n.newReachabilityWatch(), n.occupiedPortWarnings
	n.certificates, n.steering = n.newCertificates(), n.newSteering()
	n.deploys.probeNodes = n.refreshAllNodeFacts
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
		return func(ctx context.Context) error { n.fsm.Lead(ctx, lead); return nil }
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

// Replace asks the leader to restart a local instance that runs but does not work.
func (n *Server) Replace(ctx context.Context, r state.Instance, why string) error {
	return n.deploys.replace(ctx, r, why)
}

// AskKey has the leader let this node read the snapshots of a component. It returns the log index from which that holds.
func (n *Server) AskKey(ctx context.Context, component string) (uint64, error) {
	return n.door.askKey(ctx, component)
}
