// Package server serves the API: to people on the node's socket or on their own machines, and to other nodes.
//
// routes.go has the routes of the public API, with the right that each needs. peers.go has the handlers of the calls between nodes.
package server

import (
	"context"
	"log/slog"
	"net"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/build"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
	"github.com/isonomia-mesh/isonomia/node/data/backuptask"
	"github.com/isonomia-mesh/isonomia/node/data/content"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
	"github.com/isonomia-mesh/isonomia/node/data/gc"
	"github.com/isonomia-mesh/isonomia/node/data/recovery"
	"github.com/isonomia-mesh/isonomia/node/data/snapshotter"
	"github.com/isonomia-mesh/isonomia/node/monitor/alerts"
	"github.com/isonomia-mesh/isonomia/node/monitor/events"
	"github.com/isonomia-mesh/isonomia/node/monitor/observe"
	"github.com/isonomia-mesh/isonomia/node/net/certificates"
	"github.com/isonomia-mesh/isonomia/node/net/steering"
	"github.com/isonomia-mesh/isonomia/node/rebuild"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/security/secrets"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
	"github.com/isonomia-mesh/isonomia/node/server/fresh"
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
	Rebuild       *rebuild.Rebuilder
	Upkeep        *trust.Upkeep
	Vault         *secrets.Vault
	Events, Audit *events.Log

	Deployer  *change.Deployer
	Restorer  *change.Restorer
	Previews  *change.Previews
	Nodes     *change.Nodes
	Images    change.Images
	Snapshots *snapshotter.Snapshotter
	Collector *gc.Collector
	Recoverer *recovery.Recoverer

	Observer     *observe.Observer
	Members      *observe.Members
	Alerts       *alerts.Alerter
	Backups      *backup.Manager
	BackupTasks  *backuptask.Runner
	Drills       *drill.Service
	Certificates *certificates.Manager
	Steering     *steering.Manager

	Emit, Record func(api.Event)         // add to Events and to Audit
	Barred       func(node string) error // returns an error for a node that was removed
	GrantLease   func(ctx context.Context, node string, epoch uint64) error

	Allowed             rights.Source // optional
	AnnouncePermissions func(context.Context) api.Permissions

	CheckImages ImageChecker // optional
}

// Server answers the API, for people and for other nodes.
type Server struct {
	// Tasks finishes the commands that the cluster has accepted. The node runs it while it leads.
	Tasks *change.Tasks

	cfg      Config
	cluster  *cluster.Client
	streams  *streams
	sessions *sessions
	door     vaultDoor
	imports  *imports
	signIns  access.SignIns

	stopping <-chan struct{} // closed when Serve is to end
}

// New returns a Server that answers nothing before Serve.
func New(cfg Config) *Server {
	n := &Server{cfg: cfg, cluster: cfg.Cluster, door: vaultDoor{cfg.Cluster, cfg.Vault},
		sessions: &sessions{cluster: cfg.Cluster, agent: cfg.Agent, allowed: cfg.Allowed, emit: cfg.Emit},
		imports:  &imports{cluster: cfg.Cluster, store: cfg.Store, states: cfg.States, agent: cfg.Agent},
		streams:  &streams{dir: cfg.Dir, log: cfg.Log, cluster: cfg.Cluster, events: cfg.Events, audit: cfg.Audit}}
	n.Tasks = &change.Tasks{Deployer: cfg.Deployer, Collect: n.collect, Copy: n.copyHostPath}
	return n
}

// Serve answers on the socket and on the mesh until ctx ends or a listener fails. People's requests wait for start.
func (n *Server) Serve(ctx context.Context, socket net.Listener, start fresh.Start) error {
	g, ctx := errgroup.WithContext(ctx)
	n.stopping = ctx.Done()
	defer n.imports.uploads.Close()
	g.Go(func() error { return n.serveCalls(ctx, n.peerHandlers(), n.handler()) })
	g.Go(func() error { return n.servePeople(ctx, start) })
	g.Go(func() error { return n.serveSocket(ctx, socket, start) })
	return g.Wait()
}

// AskKey has the leader let this node read the snapshots of a component. It returns the log index from which that holds.
func (n *Server) AskKey(ctx context.Context, component string) (uint64, error) {
	return n.door.askKey(ctx, component)
}

// outliveClient returns a context for work that continues if the client disconnects. It ends when the server stops.
func (n *Server) outliveClient(request context.Context) (context.Context, context.CancelFunc) {
	return wait.Detach(request, n.stopping)
}
