package api

// Phases of an Instance.
const (
	PhasePlanned   = "planned"
	PhasePrepared  = "prepared"
	PhaseRestoring = "restoring"
	PhaseRestored  = "restored"
	PhaseStarting  = "starting"
	PhaseActive    = "active"
	PhaseSleeping  = "sleeping"
	PhaseDone      = "done"
	PhaseStopping  = "stopping"
	PhaseSaving    = "saving"
	PhaseSaved     = "saved"
	PhaseStopped   = "stopped"
	PhaseFailed    = "failed"
	PhaseLost      = "lost"
)

// Values of Instance.Health.
const (
	HealthHealthy  = "healthy"
	HealthDegraded = "degraded"
	HealthUnknown  = "unknown"
)

// Outcomes of a deployment.
const (
	OutcomeRunning    = "running"
	OutcomeSettled    = "settled"
	OutcomeRolledBack = "rolled_back"
	OutcomeSuperseded = "superseded"
	OutcomeAborted    = "aborted"
	OutcomeStuck      = "stuck"
	OutcomeFailed     = "failed" // only in the history
)

// Kinds of a PlanRequest.
const (
	KindDeploy   = "deploy"
	KindUndeploy = "undeploy"
	KindRollback = "rollback"
	KindRestore  = "restore"
	KindRestart  = "restart"
	KindStop     = "stop"
	KindStart    = "start"
	KindScale    = "scale"
	KindRun      = "run"
)
