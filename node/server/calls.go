package server

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/image/volumes"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/alerts"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/usage"
	"github.com/isonomia-mesh/isonomia/node/internal/net/visitors"
)

// leaderCallTimeout is long enough for an election and a commit.
const leaderCallTimeout = 10 * time.Second

// RPC calls for facts that only a node itself knows. Any member may make them, because workers also show status and compute plans.
var (
	callObserved            = rpc.Call[rpc.None, map[string]agent.Observation]{Pattern: "GET /observed", From: rpc.Members, Idempotent: true}
	callUnanswered          = rpc.Call[uint64, map[string]string]{Pattern: "GET /unanswered", From: rpc.Members, Idempotent: true}
	callOutage              = rpc.Call[rpc.None, alerts.Outage]{Pattern: "GET /outage", From: rpc.Members, Idempotent: true}
	callAddresses           = rpc.Call[rpc.None, []keeper.AddressStatus]{Pattern: "GET /addresses", From: rpc.Members, Idempotent: true, Timeout: observePatience}
	callUsage               = rpc.Call[struct{}, usage.Reading]{Pattern: "POST /usage", From: rpc.Members, Idempotent: true, Timeout: observePatience}
	callUsageHistory        = rpc.Call[usage.Query, api.UsageSeries]{Pattern: "POST /usage/history", From: rpc.Members, Idempotent: true, Timeout: observePatience}
	callUsageReport         = rpc.Call[usage.ReportQuery, usage.Report]{Pattern: "POST /usage/report", From: rpc.Members, Idempotent: true, Timeout: usageReportTimeout}
	callListener            = rpc.Call[struct{}, health.Listener]{Pattern: "POST /https", From: rpc.Members, Idempotent: true, Timeout: observePatience}
	callProxy               = rpc.Call[struct{}, health.Proxy]{Pattern: "POST /proxy", From: rpc.Members, Idempotent: true, Timeout: observePatience}
	callIngressReachability = rpc.Call[struct{}, serving.Visits]{Pattern: "POST /visits", From: rpc.Members, Idempotent: true, Timeout: observePatience}
	callTally               = rpc.Call[health.TallyQuery, health.Tallies]{Pattern: "POST /tally", From: rpc.Members, Idempotent: true, Timeout: observePatience}
	callPressure            = rpc.Call[struct{}, health.Pressure]{Pattern: "POST /pressure", From: rpc.Members, Idempotent: true}
	callMetrics             = rpc.Call[bool, []byte]{Pattern: "POST /metrics", From: rpc.Members, Idempotent: true}
	callRoundTrip           = rpc.Call[string, time.Duration]{Pattern: "POST /round-trip", From: rpc.Members, Idempotent: true, Timeout: observePatience}
	callInstancesWithFiles  = rpc.Call[[]string, []string]{Pattern: "POST /with-files", From: rpc.Members, Idempotent: true}
)

// Calls that reveal a node's files, clients or memory. Only managers may make them.
var (
	callForecast         = rpc.Call[map[string]budget.Allowance, map[string]budget.Forecast]{Pattern: "POST /forecast", From: rpc.Managers, Idempotent: true}
	callPaths            = rpc.Call[[]string, map[string]plan.PathFacts]{Pattern: "POST /paths", From: rpc.Managers, Idempotent: true}
	callAccounts         = rpc.Call[struct{}, []rights.Account]{Pattern: "POST /accounts", From: rpc.Managers, Idempotent: true}
	callComponents       = rpc.Call[string, map[string]bool]{Pattern: "POST /components", From: rpc.Managers, Idempotent: true, Timeout: observePatience}
	callOrphans          = rpc.Call[volumes.Change, []volumes.Orphan]{Pattern: "POST /orphans", From: rpc.Managers, Idempotent: true}
	callLoginDatabases   = rpc.Call[string, []string]{Pattern: "POST /databases-with-logins", From: rpc.Managers, Idempotent: true, Timeout: observePatience}
	callRestoreRemarks   = rpc.Call[restoreRemarksRequest, api.Restored]{Pattern: "POST /restore-remarks", From: rpc.Managers, Idempotent: true}
	callSharesRemote     = rpc.Call[rpc.Text, rpc.None]{Pattern: "POST /shares-remote", From: rpc.Managers, Idempotent: true}
	callAccessLog        = rpc.Call[accessLogQuery, accessLogPage]{Pattern: "POST /access-log", From: rpc.Managers, Idempotent: true, Timeout: accessLogTimeout}
	callServiceMetrics   = rpc.Call[rpc.Text, []byte]{Pattern: "POST /service-metrics", From: rpc.Managers, Idempotent: true}
	callTakenPorts       = rpc.Call[bool, []string]{Pattern: "POST /taken-ports", From: rpc.Managers, Idempotent: true, Timeout: observePatience}
	callMachineAddresses = rpc.Call[struct{}, []netip.Addr]{Pattern: "POST /machine-addresses", From: rpc.Managers, Idempotent: true, Timeout: observePatience}
	callProbePorts       = rpc.Call[[]netip.AddrPort, []netip.AddrPort]{Pattern: "POST /knock", From: rpc.Managers, Idempotent: true, Timeout: visitors.KnockPatience}
	callDisk             = rpc.Call[struct{}, api.NodeDisk]{Pattern: "POST /disk", From: rpc.Managers, Idempotent: true, Timeout: diskUsageTimeout}
	callProfile          = rpc.Call[profileRequest, []byte]{Pattern: "POST /profile", From: rpc.Managers}
)

// These calls have no Timeout, because they take a snapshot of the unused volume or database that they name.
var (
	callStoreUnused   = rpc.Call[string, struct{}]{Pattern: "POST /store-unused", From: rpc.Managers, Idempotent: true}
	callFinalSnapshot = rpc.Call[string, struct{}]{Pattern: "POST /final-snapshot", From: rpc.Managers, Idempotent: true}
)

// Calls about Raft leadership, keys and certificates.
var (
	callHandover        = rpc.Call[rpc.None, rpc.None]{Pattern: "POST /handover", From: rpc.Managers}
	callShun            = rpc.Call[rpc.Text, rpc.None]{Pattern: "POST /shun", From: rpc.Managers, Idempotent: true}
	callStateKey        = rpc.Call[string, uint64]{Pattern: "POST /state-key", From: rpc.Concerned, Idempotent: true, Timeout: leaderCallTimeout}
	callChallenges      = rpc.Call[uint64, struct{}]{Pattern: "POST /challenges", From: rpc.Managers, Idempotent: true}
	callCertificateKeys = rpc.Call[[]string, map[string]routing.Certificate]{Pattern: "POST /certificate-keys", From: rpc.Concerned, Idempotent: true}
)

// API routes that are forwarded to the leader. Calls that wait for a backup remote or an alert receiver have no Timeout.
var (
	// A retry of callCompose is idempotent, because the proposal has an id.
	callCompose = rpc.Call[origin, api.DeployReply]{Pattern: "POST /v1/compose", From: rpc.AsRoute, Idempotent: true, Timeout: 20 * time.Second, FirstTry: 5 * time.Second}
	callTurn    = rpc.Call[api.TurnRequest, api.Turn]{Pattern: "POST /v1/deploy/turn", From: rpc.AsRoute, Idempotent: true, Timeout: leaderCallTimeout}
	// callSetSecret is idempotent, because setting the same value creates no new version.
	callSetSecret  = rpc.Call[api.SecretRequest, api.SecretSet]{Pattern: "POST /v1/secrets", From: rpc.AsRoute, Idempotent: true, Timeout: leaderCallTimeout}
	callSetSecrets = rpc.Call[api.SecretsRequest, []api.SecretSet]{Pattern: "POST /v1/secrets/import", From: rpc.AsRoute, Idempotent: true, Timeout: leaderCallTimeout}

	callReveal              = rpc.Call[api.SecretRequest, api.SecretValue]{Pattern: "POST /v1/secrets/reveal", From: rpc.AsRoute, Idempotent: true, Timeout: leaderCallTimeout}
	callProject             = rpc.Call[api.ProjectRequest, api.DeployedProject]{Pattern: "POST /v1/project", From: rpc.AsRoute, Idempotent: true, Timeout: leaderCallTimeout}
	callNewRecovery         = rpc.Call[struct{}, api.RecoveryKey]{Pattern: "POST /v1/recovery-key", From: rpc.AsRoute, Timeout: leaderCallTimeout}
	callConfirmRecovery     = rpc.Call[api.ConfirmRecoveryRequest, api.RecoveryConfirmation]{Pattern: "POST /v1/recovery-key/confirm", From: rpc.AsRoute, Timeout: leaderCallTimeout}
	callCertificateSettings = rpc.Call[api.CertificateSettingsRequest, api.CertificateSettings]{Pattern: "POST /v1/certificates/settings", From: rpc.AsRoute, Timeout: leaderCallTimeout}
	callAddReceiver         = rpc.Call[api.ReceiverRequest, api.ReceiverAdded]{Pattern: "POST /v1/alerts/receivers", From: rpc.AsRoute, Timeout: leaderCallTimeout}
	callAcceptShrink        = rpc.Call[api.DrillRequest, api.AcceptedShrink]{Pattern: "POST /v1/drills/accept", From: rpc.AsRoute, Timeout: leaderCallTimeout}
	callTestAlerts          = rpc.Call[api.AlertTestRequest, []api.AlertTest]{Pattern: "POST /v1/alerts/test", From: rpc.AsRoute}
	callDrill               = rpc.Call[api.DrillRequest, rpc.Stream]{Pattern: "POST /v1/drills", From: rpc.AsRoute}
	callAddRemote           = rpc.Call[api.RemoteRequest, api.RemoteChanged]{Pattern: "POST /v1/backup/remotes", From: rpc.AsRoute}
	callSetRemote           = rpc.Call[api.RemoteRequest, api.RemoteChanged]{Pattern: "POST /v1/backup/remotes/set", From: rpc.AsRoute}
	callPlanRemote          = rpc.Call[api.RemotePlanRequest, api.RemotePlan]{Pattern: "POST /v1/backup/plan", From: rpc.AsRoute}
	callPruneAsPlanned      = rpc.Call[api.PruneRequest, api.BackupOutcome]{Pattern: "POST /v1/backup/prune-planned", From: rpc.AsRoute}
	callBackups             = rpc.Call[rpc.None, []api.Backup]{Pattern: "GET /v1/backups", From: rpc.AsRoute, Idempotent: true}
	callBackupProgress      = rpc.Call[rpc.None, []api.BackupProgress]{Pattern: "GET /v1/backup/progress", From: rpc.AsRoute, Idempotent: true}
)

// API routes that are forwarded to the node that runs the service, or has the data, that a request concerns.
var (
	callSnapshot     = rpc.Call[api.SnapshotRequest, api.SnapshotTaken]{Pattern: "POST /v1/snapshots", From: rpc.AsRoute}
	callCopySnapshot = rpc.Call[api.CopySnapshotRequest, api.Snapshot]{Pattern: "POST /v1/snapshots/copy", From: rpc.AsRoute}
	callSalvage      = rpc.Call[api.SalvageRequest, api.Salvage]{Pattern: "POST /v1/snapshots/salvage", From: rpc.AsRoute}
	callRestore      = rpc.Call[api.RestoreRequest, api.Restored]{Pattern: "POST /v1/restore", From: rpc.AsRoute}
	callGC           = rpc.Call[api.GCRequest, api.GC]{Pattern: "POST /v1/gc", From: rpc.AsRoute}
	callCheck        = rpc.Call[api.CheckRequest, []api.NodeCheck]{Pattern: "POST /v1/check", From: rpc.AsRoute}
	callExec         = sessionCall{Pattern: "POST /v1/exec", From: rpc.AsRoute}
	callExecAs       = sessionCall{Pattern: "POST /v1/exec-as", From: rpc.AsRoute}
	callOneOff       = sessionCall{Pattern: "POST /v1/run", From: rpc.AsRoute}
	callCopy         = sessionCall{Pattern: "POST /v1/cp", From: rpc.AsRoute}
	callForward      = sessionCall{Pattern: "POST /v1/port-forward", From: rpc.AsRoute}
	callLogs         = jsonLinesCall{Pattern: "GET /v1/logs", From: rpc.AsRoute, Idempotent: true}
	callEvents       = jsonLinesCall{Pattern: "GET /v1/events", From: rpc.AsRoute, Idempotent: true}
	callAudit        = jsonLinesCall{Pattern: "GET /v1/audit", From: rpc.AsRoute, Idempotent: true}
)

// jsonLinesCall is a call between nodes whose response has one JSON value per line.
type jsonLinesCall = rpc.Call[rpc.None, rpc.Stream]

func newRPCCluster(cfg Config, known *localStateView) rpc.Cluster {
	return rpc.Cluster{Self: cfg.Identity.ID, Peers: cfg.Peers, Raft: cfg.Replica, AsError: asError,
		Name:         func(id string) string { return known.State().NodeName(id) },
		QueryTimeout: func(lan time.Duration) time.Duration { return queryTimeout(known.fsm, lan) }}
}

const errNodeIsDown = rpc.AbsentError("it is down")

// skipReasonIfDown returns why to skip a node, or "". Unlike skipReasonIfUnresponsive it skips only nodes that are down, for work that may wait.
func (n *Server) skipReasonIfDown(id string) string {
	if n.known.State().Nodes.At(id).Down {
		return errNodeIsDown.Error()
	}
	return ""
}

// skipReasonIfUnresponsive returns why a node cannot be expected to answer promptly, or "".
func (n *Server) skipReasonIfUnresponsive(id string) string {
	node := n.known.State().Nodes.At(id)
	switch {
	case id == n.id.ID:
	case n.fsm.Leader() == "": // without a leader State is not updated when nodes fail or return, so use gossip
		if n.cfg.Mesh.Status(id) != mesh.StatusAlive {
			return rpc.Silent
		}
	case node.Down:
		return errNodeIsDown.Error()
	case node.Away > 0:
		return "the node's agent is temporarily stopped"
	}
	return ""
}

func nodeIDsSortedByName(s *state.State) (ids []string) {
	for id := range s.Nodes.All() {
		ids = append(ids, id)
	}
	slices.SortFunc(ids, func(a, b string) int { return strings.Compare(s.NodeName(a), s.NodeName(b)) })
	return ids
}
