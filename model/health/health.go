// Package health computes the list of a cluster's current problems from State and from what the nodes observe, and decides which problems become
// alerts. The status command, the dashboard, metrics and alerts all show this list, and add no checks of their own.
package health

import (
	"cmp"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Severity says how urgent a problem is.
type Severity string

// The severities, from most to least urgent.
const (
	Critical Severity = "critical" // a service or the cluster does not work, or data has had no new copy for a long time
	Warning  Severity = "warning"  // everything works, but with less redundancy or capacity than configured
	Info     Severity = "info"     // everything works as configured, but the user should know of a limitation
)

var severitiesByUrgency = []Severity{Critical, Warning, Info}

var defaultSeverities = map[Code]Severity{
	NoQuorum: Critical, QuorumAtRisk: Warning, SingleVoter: Info,
	NodeDown: Warning, NodeUnreachable: Warning, NodeAway: Info, NodeSick: Warning, ServiceFillsDisk: Critical, DiskFilling: Warning, NodeFaulty: Critical, ClockOffset: Warning,
	DeploymentStuck: Warning, RollbackNeedsData: Critical, ServiceUnavailable: Critical, ServiceWaiting: Critical, InstancesMissing: Warning,
	InstanceCrashing: Warning, InstanceUnhealthy: Warning, InstanceFailed: Warning, LogsUnsent: Warning, PortUnanswered: Warning, NodesUnequipped: Info,
	Unprotected: Warning, WritesBlocked: Critical, ReplicasMissing: Warning, ReplicaFailing: Warning, ReplicaMisplaced: Warning, FailoverBlocked: Critical,
	ArchiveStuck: Warning, ArchiveGap: Warning, CollationChanged: Warning, PrimaryFailing: Critical, CommitsLost: Critical,
	MirrorFilling: Warning, MirrorDiffers: Critical, MirrorUncompared: Warning, DataLost: Critical, WritesLost: Warning,
	NodeStarved: Warning, MemoryLimitHit: Warning, SiteSlow: Warning,
	SnapshotFailing: Warning, SnapshotOverdue: Warning, SnapshotBad: Warning, SnapshotUntried: Warning, SnapshotUnverifiable: Info, CopiesMissing: Warning,
	BackupFailing: Warning, BackupTooOld: Warning, RemoteDamaged: Warning, RemoteReadOnly: Warning, RemoteLoginExposed: Warning,
	DrillFailed: Warning, DrillUntried: Warning, DrillOverdue: Warning, DataShrunk: Warning,
	HTTPSFailing: Warning, CertificateExpiring: Warning,
	CertificateExpired: Critical, CertificateFailing: Warning, CertificateMissing: Critical, DNSRecordWrong: Warning,
	ProxyFailing: Critical, IngressUnserved: Critical, IngressPortTaken: Warning, HostUnreachable: Critical, RequestsFailing: Critical,
	PortClosed: Warning, RedirectLoop: Critical,
	DNSUpdateFailing: Warning, DNSRecordsForeign: Warning, FloatingAddressFailing: Critical,
	ReceiverFailing: Warning, ReceiverMuted: Info, TokenExpiring: Warning,
	RecoveryKeyUnconfirmed: Info, RecoveryKeyReplaced: Warning,
}

// Problem is one fault of the cluster, a node or a service, as listed by isonomia status.
type Problem struct {
	Code     Code
	Severity Severity
	System   string // empty if the problem concerns the whole cluster
	Service  string
	Node     string    // the node's name, not its id
	Subject  string    // distinguishes problems with the same code, such as the name of a backup remote
	Since    time.Time // when the problem began; zero if unknown
	Message  string
	Hint     string // a command to run next, without --system, which package hint adds
	// HintSystem is the system to which Hint applies if the problem concerns the whole cluster. Only users who may see that system are shown its
	// name.
	HintSystem string
	// Snapshot is the number of the snapshot of Service in which lost writes are saved, or 0.
	Snapshot uint64
	// Cause is the root cause of this problem, taken from the same list, or nil if none is known. A cause has no Cause itself.
	Cause *Problem

	timesOut bool // the problem is a timeout, so an overloaded node may be its cause
	// isLastResort says that the advice deletes live data. Such a problem is listed after the others of its severity.
	isLastResort bool
}

// Observations is the input of Problems that is not in the replicated State: what this node has measured or been told by other nodes.
type Observations struct {
	Now    time.Time
	Self   string // id of the observing node
	Leader string // id of the leader node, or empty if there is no leader
	// LeaderHeard is when this node last heard from a leader, if it has none now. It is zero if unknown.
	LeaderHeard time.Time
	Voters      []string            // ids of the nodes that vote in Raft; nil if unknown
	Nodes       map[string]Node     // what is known about each member, by node id
	Instances   map[string]Instance // the nodes' reports, by instance key; no entry if the instance's node has not reported it
	// Systems has the desired instance counts (from WantedBy) of each system that is to be checked for problems.
	Systems map[string]Wanted
	// Unanswered has the reasons why nodes cannot open shared ports, by the port's reservation key and then by node name.
	Unanswered map[string]map[string]string
	// Unheard has the ids of the nodes that were asked for their status and did not answer.
	Unheard map[string]bool
	// Listeners has the status of each node's HTTPS API listener, by node id.
	Listeners map[string]Listener
	// Proxies has the status of each node's proxy process, by node id.
	Proxies map[string]Proxy
	// Visits has the results of the leader's probes of published hosts and ports. It is zero if the leader has not answered.
	Visits serving.Visits
	// Requests has the request counts of published services, for each period of RequestAges.
	Requests Tallies
	// Pressures has each node's last report of resource pressure, by node id, even if the node has stopped answering since.
	Pressures map[string]HeardPressure
	// FullDisks says what fills the disks that are full, by node id.
	FullDisks map[string]FullDisk
	// Lags and ReplicaObstacles are keyed by a replicated server's custody (data ownership) key. Each obstacle says why one node cannot host a
	// replica.
	Lags             map[string]Lags
	ReplicaObstacles map[string][]string
	// MisplacedReplicas lists the replicas on nodes that may not store the data (plan.Trust.MisplacedReplicas), by the server's custody key.
	MisplacedReplicas map[string][]string
	// Remedies says, by system, how to bring back services whose nodes are down. It is empty without a leader, because no remedy could be carried out
	// then.
	Remedies map[string][]Remedy
}

// Node is what the observing node knows about one member of the cluster, apart from State.
type Node struct {
	Silent      bool
	GoneSince   time.Time // when the observing node first saw this node as down or away in State
	Sick        string    // why the node accepts no new services, such as a full disk
	Fault       string    // why the node no longer applies the raft log
	ClockOffset time.Duration
}

// Instance is a node's report about one of the instances that it runs.
type Instance struct {
	Running   bool
	Unhealthy bool
	Done      bool // the job's last run has completed
	Trouble   string
	Restarts  int
	Started   time.Time
	// SnapshotFailure is why the scheduled snapshot that is due could not be taken.
	SnapshotFailure string
	// LogTrouble is why the instance's log lines do not reach their receiver.
	LogTrouble string
	// Progressing is true if the instance is slow to start because it is working on its data.
	Progressing bool
	// TimesOut is true if the instance's health check times out, rather than returning an error.
	TimesOut bool
	// Mirror is nil unless the instance is a mirror's primary.
	Mirror *Mirror
}

// Problems returns the problems of the cluster and of the observed systems, the most urgent first.
func Problems(s *state.State, seen Observations) []Problem {
	e := &problemChecker{s: s.Still(), seen: seen}
	e.checkQuorum()
	e.checkAlertReceivers()
	e.checkRecoveryKey()
	e.checkTokens()
	for _, n := range s.Nodes.All() {
		e.checkNode(n)
		e.checkResourcePressure(n)
	}
	for system, wanted := range seen.Systems {
		e.checkSystem(system, wanted)
	}
	e.checkSharedPorts()
	e.checkCertificates()
	e.checkIngresses()
	e.checkRequests()
	for _, r := range s.Remotes.All() {
		e.checkBackupRemote(r)
	}
	slices.SortFunc(e.problems, compareProblems)
	e.assignRootCauses()
	slices.SortFunc(e.problems, compareProblems) // sort again, because assignRootCauses may have raised the severity of a cause
	return e.problems
}

func compareProblems(a, b Problem) int {
	if a.Severity == b.Severity && a.isLastResort != b.isLastResort {
		if a.isLastResort {
			return 1
		}
		return -1
	}
	return cmp.Or(cmp.Compare(slices.Index(severitiesByUrgency, a.Severity), slices.Index(severitiesByUrgency, b.Severity)), cmp.Compare(a.System, b.System),
		cmp.Compare(a.Service, b.Service), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Code, b.Code), cmp.Compare(a.Message, b.Message))
}

type problemChecker struct {
	s        *state.State
	seen     Observations
	problems []Problem

	repairing map[generationID]bool // caches the results of isRepairGeneration
}

// criticalBackupDelay is how long a snapshot or backup may be overdue before the problem becomes critical.
const criticalBackupDelay = 24 * time.Hour

func (e *problemChecker) severityOfMissingCopies(since time.Time) Severity {
	if !since.IsZero() && e.seen.Now.Sub(since) > criticalBackupDelay {
		return Critical
	}
	return Warning
}

func (e *problemChecker) addProblem(p Problem) {
	if p.Code == BackupTooOld || p.Code == SnapshotFailing || p.Code == ArchiveStuck {
		p.Severity = cmp.Or(p.Severity, e.severityOfMissingCopies(p.Since))
	}
	p.Severity = cmp.Or(p.Severity, defaultSeverities[p.Code])
	e.problems = append(e.problems, p)
}
