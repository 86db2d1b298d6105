package node

import (
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/internal/data/gc"
	"github.com/isonomia-mesh/isonomia/node/internal/data/recovery"
	"github.com/isonomia-mesh/isonomia/node/internal/data/snapshotter"
	"github.com/isonomia-mesh/isonomia/node/internal/parsed"
	"github.com/isonomia-mesh/isonomia/node/server"
)

// openServer builds the parts that carry out requests, and the server that calls them.
func (n *Node) openServer() {
	snapshots := &snapshotter.Snapshotter{Cluster: n.cluster, Agent: n.agent}
	collector := &gc.Collector{Cluster: n.cluster, Agent: n.agent, Content: n.content}
	recoverer := recovery.New(recovery.Config{Node: n.id.ID, Scratch: n.dir.join("stage", ".recover"), Replica: n.cluster.Replica, Store: n.store,
		Vault: n.vault, Parse: parsed.Model, Emit: n.emit, ManagersKeys: n.upkeep.ManagersKeys, FetchSnapshot: n.states.Fetch, Bridge: n.states.Bridge})
	n.deployer = &change.Deployer{Cluster: n.cluster, Agent: n.agent, Content: n.content, Vault: n.vault, Network: n.network, Dir: n.cfg.Dir, Emit: n.emit, LookAgain: n.lookAgain}
	restorer := &change.Restorer{Cluster: n.cluster, Agent: n.agent, States: n.states, Store: n.store, Deployer: n.deployer, Snapshots: snapshots, Collector: collector,
		Recoverer: recoverer, Emit: n.emit, Log: n.log}
	nodes := &change.Nodes{Cluster: n.cluster, Agent: n.agent, Upkeep: n.upkeep, Restorer: restorer, Collector: collector, Emit: n.emit, Log: n.log}
	n.api = server.New(server.Config{Dir: n.cfg.Dir, Version: Version, Keeper: n.keeper.PID, Log: n.log, Cluster: n.cluster,
		Store: n.store, States: n.states, Agent: n.agent, Content: n.content, Builds: n.builds, Relay: n.relay, Rebuild: n.rebuild, Upkeep: n.upkeep, Vault: n.vault,
		Deployer: n.deployer, Restorer: restorer, Nodes: nodes, Images: change.Images{Content: n.content}, Snapshots: snapshots, Collector: collector, Recoverer: recoverer,
		GoneSince: n.leader.GoneSince, AllowRoot: n.cfg.Allowed.Root, Network: n.network, CheckImages: n.cfg.CheckImages,
		Events: n.events, Audit: n.audit, Emit: n.emit, Record: n.record, Barred: n.trust.Barred, FaultOf: faultOf, GrantLease: n.leader.GrantLease})
}
