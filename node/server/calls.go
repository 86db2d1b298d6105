package server

import (
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/secrets"
)

// Calls that reveal a node's files, clients or memory. Only managers may make them.
var (
	callAccounts  = rpc.Call[struct{}, []rights.Account]{Pattern: "POST /accounts", From: rpc.Managers, Idempotent: true}
	callAccessLog = rpc.Call[accessLogQuery, accessLogPage]{Pattern: "POST /access-log", From: rpc.Managers, Idempotent: true, Timeout: accessLogTimeout}
	callProfile   = rpc.Call[profileRequest, []byte]{Pattern: "POST /profile", From: rpc.Managers}
)

// callStateKey asks the leader for the key of a component's snapshots.
var callStateKey = rpc.Call[string, uint64]{Pattern: "POST /state-key", From: rpc.Concerned, Idempotent: true, Timeout: cluster.LeaderCallTimeout}

// callPresentValues asks the leader for many secrets at once.
var callPresentValues = rpc.Call[secrets.ValuesRequest, map[string]secrets.Present]{Pattern: "POST /secret-values", From: rpc.Managers, Idempotent: true, Timeout: cluster.LeaderCallTimeout}

// API routes that are forwarded to the leader. Calls that wait for a backup remote or an alert receiver have no Timeout.
var (
	// callSetSecret is idempotent, because setting the same value creates no new version.
	callSetSecret  = rpc.Call[api.SecretRequest, api.SecretSet]{Pattern: "POST /v1/secrets", From: rpc.AsRoute, Idempotent: true, Timeout: cluster.LeaderCallTimeout}
	callSetSecrets = rpc.Call[api.SecretsRequest, []api.SecretSet]{Pattern: "POST /v1/secrets/import", From: rpc.AsRoute, Idempotent: true, Timeout: cluster.LeaderCallTimeout}

	callReveal              = rpc.Call[api.SecretRequest, api.SecretValue]{Pattern: "POST /v1/secrets/reveal", From: rpc.AsRoute, Idempotent: true, Timeout: cluster.LeaderCallTimeout}
	callNewRecovery         = rpc.Call[struct{}, api.RecoveryKey]{Pattern: "POST /v1/recovery-key", From: rpc.AsRoute, Timeout: cluster.LeaderCallTimeout}
	callConfirmRecovery     = rpc.Call[api.ConfirmRecoveryRequest, api.RecoveryConfirmation]{Pattern: "POST /v1/recovery-key/confirm", From: rpc.AsRoute, Timeout: cluster.LeaderCallTimeout}
	callCertificateSettings = rpc.Call[api.CertificateSettingsRequest, api.CertificateSettings]{Pattern: "POST /v1/certificates/settings", From: rpc.AsRoute, Timeout: cluster.LeaderCallTimeout}
	callAddReceiver         = rpc.Call[api.ReceiverRequest, api.ReceiverAdded]{Pattern: "POST /v1/alerts/receivers", From: rpc.AsRoute, Timeout: cluster.LeaderCallTimeout}
	callAcceptShrink        = rpc.Call[api.DrillRequest, api.AcceptedShrink]{Pattern: "POST /v1/drills/accept", From: rpc.AsRoute, Timeout: cluster.LeaderCallTimeout}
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
	callCheck   = rpc.Call[api.CheckRequest, []api.NodeCheck]{Pattern: "POST /v1/check", From: rpc.AsRoute}
	callExec    = sessionCall{Pattern: "POST /v1/exec", From: rpc.AsRoute}
	callOneOff  = sessionCall{Pattern: "POST /v1/run", From: rpc.AsRoute}
	callCopy    = sessionCall{Pattern: "POST /v1/cp", From: rpc.AsRoute}
	callForward = sessionCall{Pattern: "POST /v1/port-forward", From: rpc.AsRoute}
	callLogs    = jsonLinesCall{Pattern: "GET /v1/logs", From: rpc.AsRoute, Idempotent: true}
	callEvents  = jsonLinesCall{Pattern: "GET /v1/events", From: rpc.AsRoute, Idempotent: true}
	callAudit   = jsonLinesCall{Pattern: "GET /v1/audit", From: rpc.AsRoute, Idempotent: true}
)

// jsonLinesCall is a call between nodes whose response has one JSON value per line.
type jsonLinesCall = rpc.Call[rpc.None, rpc.Stream]
