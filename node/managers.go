package node

import (
	"context"
	"fmt"
	"math"
	"net"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
	"github.com/isonomia-mesh/isonomia/node/data/backuptask"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
	"github.com/isonomia-mesh/isonomia/node/data/gc"
	"github.com/isonomia-mesh/isonomia/node/data/recovery"
	"github.com/isonomia-mesh/isonomia/node/data/snapshotter"
	"github.com/isonomia-mesh/isonomia/node/monitor/alerts"
	"github.com/isonomia-mesh/isonomia/node/monitor/observe"
	"github.com/isonomia-mesh/isonomia/node/monitor/usage"
	"github.com/isonomia-mesh/isonomia/node/net/certificates"
	"github.com/isonomia-mesh/isonomia/node/net/proxy"
	"github.com/isonomia-mesh/isonomia/node/net/steering"
	"github.com/isonomia-mesh/isonomia/node/net/visitors"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/secrets"
	"github.com/isonomia-mesh/isonomia/node/server"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// openServer builds the parts that carry out requests, and the server that calls them.
func (n *Node) openServer() {
	snapshots := &snapshotter.Snapshotter{Cluster: n.cluster, Agent: n.agent}
	n.openManagers(snapshots)
	n.deployer = &change.Deployer{Cluster: n.cluster, Agent: n.agent, Content: n.content, Vault: n.vault, Network: n.network, Dir: n.cfg.Dir, Emit: n.emit, LookAgain: n.lookAgain}
	recoverer := recovery.New(recovery.Config{Node: n.id.ID, Scratch: n.dir.join("stage", ".recover"), Replica: n.cluster.Replica, Store: n.store,
		Vault: n.vault, Parse: parsed.Model, Emit: n.emit, ManagersKeys: n.upkeep.ManagersKeys, FetchSnapshot: n.states.Fetch, Bridge: n.states.Bridge,
		CheckHostPath: n.deployer.CheckRecoveryInto})
	collector := &gc.Collector{Cluster: n.cluster, Agent: n.agent, Content: n.content, HoldDeployments: n.deployer.HoldForDeletion}
	restorer := &change.Restorer{Cluster: n.cluster, Agent: n.agent, States: n.states, Store: n.store, Deployer: n.deployer, Snapshots: snapshots, Collector: collector,
		Recoverer: recoverer, ManagersKeys: n.upkeep.ManagersKeys, Emit: n.emit, Log: n.log}
	n.previews = &change.Previews{Restorer: restorer}
	nodes := &change.Nodes{Cluster: n.cluster, Agent: n.agent, Upkeep: n.upkeep, Restorer: restorer, Collector: collector, Emit: n.emit, Log: n.log}
	n.api = server.New(server.Config{Dir: n.cfg.Dir, Version: Version, Keeper: n.keeper.PID, Log: n.log, Cluster: n.cluster,
		Store: n.store, States: n.states, Agent: n.agent, Content: n.content, Builds: n.builds, Rebuild: n.rebuild, Upkeep: n.upkeep, Vault: n.vault,
		Deployer: n.deployer, Restorer: restorer, Previews: n.previews, Nodes: nodes, Images: change.Images{Content: n.content}, Snapshots: snapshots, Collector: collector, Recoverer: recoverer,
		Observer: n.observer, Members: n.observer.Members, Alerts: n.alerts, Backups: n.backups, BackupTasks: n.backupTasks, Drills: n.drills,
		Certificates: n.certificates, Steering: n.steering, Allowed: n.allowed, AnnouncePermissions: n.announcePermissions, CheckImages: n.cfg.CheckImages,
		Events: n.events, Audit: n.audit, Emit: n.emit, Record: n.record, Barred: n.trust.Barred, GrantLease: n.leader.GrantLease})
}

// managers are the parts that work in the background, beside the agent.
type managers struct {
	observer     *observe.Observer
	meter        *usage.Meter
	alerts       *alerts.Alerter
	backups      *backup.Manager
	backupTasks  *backuptask.Runner
	drills       *drill.Service
	visitors     *visitors.Watch
	certificates *certificates.Manager
	steering     *steering.Manager
}

// openManagers builds the managers in the order in which they need each other.
func (n *Node) openManagers(snapshots *snapshotter.Snapshotter) {
	n.meter, n.visitors = n.newUsageMeter(), n.newReachabilityWatch()
	n.observer = &observe.Observer{Cluster: n.cluster, Members: &observe.Members{Cluster: n.cluster, FaultOf: faultOf}, Agent: n.agent, Relay: n.relay, Store: n.store,
		Meter: n.meter, Visitors: n.visitors, Network: n.network, Dir: n.cfg.Dir, Version: Version, Log: n.log, GoneSince: n.leader.GoneSince}
	n.alerts = n.newAlerter()
	n.drills = drill.New(drill.Config{Node: n.id.ID, Replica: n.fsm, Peers: n.peers, Store: n.store, ManagersKeys: n.upkeep.ManagersKeys,
		Run: n.agent.Verifier.Drill, MemoryUse: n.observer.MemoryUseByService, Emit: n.emit, Log: n.log})
	n.backupTasks = &backuptask.Runner{Cluster: n.cluster, Agent: n.agent, Snapshots: snapshots}
	n.backups = n.newBackupManager()
	n.certificates, n.steering = n.newCertificates(), n.newSteering()
}

// managerLoops returns the work behind the API: usage, alerts, certificates, visitors and their ways, drills and backups.
func (n *Node) managerLoops() []func(context.Context) error {
	asLeader := func(lead func(ctx context.Context, term uint64)) func(context.Context) error {
		return func(ctx context.Context) error { n.fsm.Lead(ctx, lead); return nil }
	}
	return []func(context.Context) error{n.meter.Run, n.observer.PollVoterPressure, n.alerts.Run, n.certificates.Run, n.certificates.RelayApprovals, n.visitors.Report, n.steering.Hold,
		asLeader(n.steering.LeadRecords), asLeader(n.steering.LeadAddresses), asLeader(n.visitors.LeadKnocks), asLeader(n.visitors.LeadVisits),
		asLeader(n.certificates.Lead), asLeader(n.visitors.Lead), asLeader(n.drills.Lead), asLeader(n.backups.Lead), asLeader(n.previews.Lead),
		asLeader(n.api.Tasks.Lead)}
}

func (n *Node) newUsageMeter() *usage.Meter {
	return usage.New(usage.Config{Node: n.id.ID, State: n.cluster.State, Measure: n.agent.Measure, Dir: filepath.Join(n.cfg.Dir, "samples"), Log: n.log,
		Disk: func() (size, free int64) {
			space := n.cluster.Replica.Disk.Space()
			return space.Size, space.Free
		},
		Ingress: func(ctx context.Context) accesslog.Stats {
			stats, _ := proxy.Home(n.cfg.Dir).Stats(ctx) // on an error, the proxy's next answer includes these requests
			return stats.Ingress
		}})
}

func (n *Node) newAlerter() *alerts.Alerter {
	return alerts.New(alerts.Config{Node: n.id.ID, File: filepath.Join(n.cfg.Dir, "outage.json"), Allowed: n.allowed, Log: n.log,
		Replica: n.cluster.Replica, Known: n.cluster.State, Propose: n.cluster.Propose, Keys: n.upkeep.ManagersKeys, ObserveCluster: n.observer.ObserveCluster,
		Emit: n.emit, Emitted: func() []api.Event {
			events, _ := n.events.Tail(math.MaxInt)
			return events
		},
		Observe: func(ctx context.Context, s *state.State, patience time.Duration) health.Observations {
			seen, _ := n.observer.Collect(ctx, s, observe.SystemNames(s), patience)
			return seen
		},
		AskOutage: func(ctx context.Context, node string) (alerts.Outage, error) {
			return rpc.Ask(ctx, observe.CallOutage, n.peers, node, rpc.None{})
		}})
}

func (n *Node) newBackupManager() *backup.Manager {
	return backup.New(backup.Config{Replica: n.cluster.Replica, Keys: n.upkeep, Store: n.store, RoundTrips: n.backupTasks.PeerRoundTripTimes, NotSharing: n.backupTasks.ManagersWithoutRemoteDir,
		TakeFinalSnapshot: n.backupTasks.TakeFinalSnapshot, Emit: n.emit, Log: n.log,
		Sources: func(nodes []string) []snapshotstore.Source {
			n.states.UseKey(n.fsm.State()) // the snapshot store needs the key to verify the data that the source nodes send
			return n.content.Sources(nodes)
		}})
}

func (n *Node) newReachabilityWatch() *visitors.Watch {
	return visitors.New(visitors.Config{Node: n.id.ID, Log: n.log, Changes: n.cluster.Replica.Watch, State: n.fsm.State, Propose: n.cluster.Propose, LookUp: certificates.LookUp,
		HTTPPort: func() int { port, _ := n.network.IngressPorts(); return port },
		Obstacles: func(ctx context.Context) ([]state.Obstacle, bool) {
			obstacles, known := n.network.Obstacles(ctx)
			return append(obstacles, n.steering.Obstacles()...), known
		},
		Addresses: func(ctx context.Context, s *state.State) map[string][]netip.Addr {
			found, _ := rpc.OnEach(ctx, observe.CallMachineAddresses, n.cluster.Present, cluster.MemberIDs(s), struct{}{}, observe.MachineAddresses).Split() // nodes that do not answer are left out, which serving.Attribute tolerates
			return found
		},
		Knock: func(ctx context.Context, nodes []string, addresses []netip.AddrPort) map[string][]netip.AddrPort {
			reached, _ := rpc.OnEach(ctx, observe.CallProbePorts, n.cluster.Present, nodes, addresses, visitors.Knock).Split() // a node that does not answer counts as having reached nothing
			return reached
		}})
}

func (n *Node) newCertificates() *certificates.Manager {
	return certificates.New(certificates.Config{Node: n.id.ID, File: filepath.Join(n.cfg.Dir, "certificates.json"), Allowed: n.allowed,
		Log: n.log, Emit: n.emit, Replica: n.cluster.Replica, Known: n.cluster.State, Propose: n.cluster.Propose, Keys: n.upkeep.ManagersKeys,
		Dial:    new(net.Dialer).DialContext,
		Publish: n.network.SetCertificates,
		Listens: func(ctx context.Context) bool { return n.network.Status(ctx).HTTP != 0 },
		AskInstall: func(ctx context.Context, node string, index uint64) error {
			_, err := rpc.Ask(ctx, certificates.CallChallenges, n.peers, node, index)
			return err
		},
		ReadApprovals: proxy.Home(n.cfg.Dir).ReadApprovals,
		AskApprove: func(ctx context.Context, a routing.Approval) error {
			_, err := rpc.OnLeader(ctx, certificates.CallApprove, n.cluster.All, a, func(ctx context.Context, a routing.Approval) (struct{}, error) {
				return struct{}{}, n.certificates.Approve(ctx, n.id.ID, a)
			})
			return err
		},
		AskKeys: func(ctx context.Context, node string, hosts []string) (map[string]routing.Certificate, error) {
			return rpc.Ask(ctx, certificates.CallKeys, n.peers, node, hosts)
		}})
}

func (n *Node) newSteering() *steering.Manager {
	return steering.New(steering.Config{Node: n.id.ID, Allowed: n.allowed, Log: n.log, Emit: n.emit,
		Changes: n.cluster.Replica.Watch, Known: n.cluster.State, Read: n.cluster.Read, Propose: n.cluster.Propose, Secret: n.decryptSecretAsManager,
		HasLeader: func() bool { return n.fsm.Leader() != "" }, Answers: visitors.AnswersNow,
		Knocks: func() serving.Findings { return n.visitors.Visits().Doors }, Knocked: n.visitors.Knocked(),
		SetFloating: n.network.SetFloating})
}

func (n *Node) decryptSecretAsManager(s *state.State, system, name string) ([]byte, error) {
	keys, err := n.upkeep.ManagersKeys(s.Cluster)
	if err != nil {
		return nil, err
	}
	value, ok := secrets.NewestValue(s.Secrets.At(state.SecretKey(system, name)), keys)
	if !ok {
		return nil, fmt.Errorf("secret %s is not set, or cannot be read any more", name)
	}
	return value, nil
}

// depot returns the means with which this node stores snapshots on backup remotes.
func (n *Node) depot() backup.Depot {
	return backup.Depot{Manager: n.backups, Cluster: n.cluster.All, Dir: n.cfg.Dir}
}
