package change

import (
	"time"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

var callRefreshNodeFacts = rpc.Call[rpc.None, rpc.None]{Pattern: "POST /look-again", From: rpc.Managers, Idempotent: true, Timeout: 4 * time.Second}

// RPC calls for facts that only a node itself knows. Any member may make them, because workers also show status and compute plans.
var (
	callRoundTrip          = rpc.Call[string, time.Duration]{Pattern: "POST /round-trip", From: rpc.Members, Idempotent: true, Timeout: cluster.ObservePatience}
	callInstancesWithFiles = rpc.Call[[]string, []string]{Pattern: "POST /with-files", From: rpc.Members, Idempotent: true}
)

// Calls that reveal a node's files, clients or memory. Only managers may make them.
var (
	callForecast       = rpc.Call[map[string]budget.Allowance, map[string]budget.Forecast]{Pattern: "POST /forecast", From: rpc.Managers, Idempotent: true}
	callPaths          = rpc.Call[[]string, map[string]diff.PathFacts]{Pattern: "POST /paths", From: rpc.Managers, Idempotent: true}
	callOrphans        = rpc.Call[volumes.Change, []volumes.Orphan]{Pattern: "POST /orphans", From: rpc.Managers, Idempotent: true}
	callRestoreRemarks = rpc.Call[restoreRemarksRequest, api.Restored]{Pattern: "POST /restore-remarks", From: rpc.Managers, Idempotent: true}
	callTakenPorts     = rpc.Call[bool, []string]{Pattern: "POST /taken-ports", From: rpc.Managers, Idempotent: true, Timeout: cluster.ObservePatience}
)

// callCompareHostPath has no Timeout, because it walks the files of a host path, and may have to fetch the snapshot.
var callCompareHostPath = rpc.Call[agent.HostPathComparison, api.HostPathChange]{Pattern: "POST /compare-host-path", From: rpc.Managers, Idempotent: true}

// callPutPath has no Timeout, because it writes the files that it restores.
var callPutPath = rpc.Call[agent.PathRestore, api.RestoredPath]{Pattern: "POST /put-path", From: rpc.Managers}

// callStoreUnused has no Timeout, because it takes a snapshot of the unused volume or database that it names.
var callStoreUnused = rpc.Call[string, struct{}]{Pattern: "POST /store-unused", From: rpc.Managers, Idempotent: true}

var callIsDiskKeptFull = rpc.Call[struct{}, bool]{Pattern: "POST /kept-full", From: rpc.Managers, Idempotent: true, Timeout: 4 * time.Second}

// callDeletion tells the leader that a node is deleting data, or has finished.
var callDeletion = rpc.Call[reconcile.Deletion, rpc.None]{Pattern: "POST /deletion", From: rpc.Managers, Idempotent: true, Timeout: deletionReportTimeout}

// callRecordOneOff asks the leader to record a one-off container that the calling manager has composed and checked.
var callRecordOneOff = rpc.Call[oneOffSubmission, rpc.None]{Pattern: "POST /one-off", From: rpc.Managers, Idempotent: true, Timeout: cluster.LeaderCallTimeout}

// Calls about Raft leadership.
var (
	callHandover = rpc.Call[rpc.None, rpc.None]{Pattern: "POST /handover", From: rpc.Managers}
	callShun     = rpc.Call[rpc.Text, rpc.None]{Pattern: "POST /shun", From: rpc.Managers, Idempotent: true}
)

// API routes that are forwarded to the leader.
var (
	// A retry of callCompose is idempotent, because the proposal has an id.
	callCompose = rpc.Call[Submission, api.DeployReply]{Pattern: "POST /v1/compose", From: rpc.AsRoute, Idempotent: true, Timeout: 20 * time.Second, FirstTry: 5 * time.Second}
	callTurn    = rpc.Call[api.TurnRequest, api.Turn]{Pattern: "POST /v1/deploy/turn", From: rpc.AsRoute, Idempotent: true, Timeout: cluster.LeaderCallTimeout}
	callStamp   = rpc.Call[struct{}, api.Stamp]{Pattern: "POST /v1/deploy/stamp", From: rpc.AsRoute, Idempotent: true, Timeout: 3 * time.Second}
	callProject = rpc.Call[api.ProjectRequest, api.DeployedProject]{Pattern: "POST /v1/project", From: rpc.AsRoute, Idempotent: true, Timeout: cluster.LeaderCallTimeout}
)

// API routes that are forwarded to the node that runs the service, or has the data, that a request concerns.
var (
	callCopySnapshot = rpc.Call[api.CopySnapshotRequest, api.Snapshot]{Pattern: "POST /v1/snapshots/copy", From: rpc.AsRoute}
	callSalvage      = rpc.Call[api.SalvageRequest, api.Salvage]{Pattern: "POST /v1/snapshots/salvage", From: rpc.AsRoute}
	callRestorePath  = rpc.Call[api.RestorePathRequest, api.RestoredPath]{Pattern: "POST /v1/restore/path", From: rpc.AsRoute}
	callRestore      = rpc.Call[api.RestoreRequest, api.Restored]{Pattern: "POST /v1/restore", From: rpc.AsRoute}
)

// PeerHandlers returns the handlers of the calls that the Deployer of another node makes.
func (n *Deployer) PeerHandlers() []rpc.Handler {
	return []rpc.Handler{
		rpc.Serve(callDeletion, n.queues.recordDeletion),
		rpc.Serve(callRecordOneOff, n.recordOneOff),
		rpc.Serve(callForecast, n.Agent.HandleForecast),
		rpc.Serve(callInstancesWithFiles, n.instancesWithFiles),
		rpc.Serve(callRoundTrip, n.roundTripTimeTo),
		rpc.Serve(callRefreshNodeFacts, n.refreshNodeFacts),
		rpc.Serve(callPaths, n.inspectLocalHostPaths),
		rpc.Serve(callPathSizes, measureHostPaths),
		rpc.Serve(callOrphans, n.handleOrphanedVolumes),
		rpc.Serve(callTakenPorts, n.localOccupiedIngressPorts),
		rpc.Serve(rpc.Transfers, n.handleTransfers),
	}
}

// PeerHandlers returns the handlers of the calls that the Restorer of another node makes.
func (n *Restorer) PeerHandlers() []rpc.Handler {
	return []rpc.Handler{
		rpc.Serve(callKeepLogins, n.keepLoginsHere),
		rpc.Serve(callCompareHostPath, n.Agent.CompareHostPath),
		rpc.Serve(callPutPath, n.Agent.RestorePath),
		rpc.Serve(callRestoreRemarks, n.handleRestoreRemarks),
	}
}

// PeerHandlers returns the handlers of the calls that the Nodes of another node makes.
func (n *Nodes) PeerHandlers() []rpc.Handler {
	return []rpc.Handler{
		rpc.Serve(callHandover, n.handleHandover),
		rpc.Serve(callShun, n.handleShun),
		rpc.Serve(callStoreUnused, n.storeUnusedHere),
		rpc.Serve(callIsDiskKeptFull, n.Agent.IsDiskKeptFull),
	}
}
