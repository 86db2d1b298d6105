// Package health lists what is wrong with a cluster now. Whatever reports trouble to people shows this list, and judges
// nothing itself.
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

// Severities.
const (
	Critical Severity = "critical" // a service or the cluster does not work, or data have long had no copy
	Warning  Severity = "warning"  // it works, with less than it should have
	Info     Severity = "info"     // it works as it was set up, with a limit worth knowing
)

var byUrgency = []Severity{Critical, Warning, Info}

var severities = map[Code]Severity{
	NoQuorum: Critical, QuorumAtRisk: Warning, SingleVoter: Info,
	NodeDown: Warning, NodeUnreachable: Warning, NodeAway: Info, NodeSick: Warning, DiskFilling: Warning, NodeFaulty: Critical, KeeperOutdated: Warning, ClockOffset: Warning,
	DeploymentStuck: Warning, ServiceUnavailable: Critical, ServiceWaiting: Critical, InstancesMissing: Warning,
	InstanceCrashing: Warning, InstanceUnhealthy: Warning, InstanceFailed: Warning, PortUnanswered: Warning, NodesUnequipped: Info,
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

// Problem is one thing that is wrong.
type Problem struct {
	Code     Code
	Severity Severity
	System   string // "" if it concerns the cluster
	Service  string
	Node     string    // name
	Subject  string    // what else tells it from others, such as the name of a remote
	Since    time.Time // zero if unknown
	Message  string
	Hint     string // a command, without --system: package hint adds that
	// HintSystem is the system that the Hint of a cluster's problem is for. Only those who may see that system learn its name.
	HintSystem string
	// Cause is the problem of the same list from which this one follows; nil if none is known. A cause has no Cause itself.
	Cause *Problem

	timesOut bool // something takes too long, as on a starved node
}

// Observations is what a node knows besides State.
type Observations struct {
	Now    time.Time
	Self   string // node id
	Leader string // node id; "" = none
	// LeaderHeard is when a node without a leader last heard one; zero if unknown.
	LeaderHeard time.Time
	Voters      []string            // node ids; nil if unknown
	Nodes       map[string]Node     // by id
	Instances   map[string]Instance // by key; no entry if its node said nothing about it
	// Systems has the systems to examine, each with the result of WantedBy.
	Systems map[string]Wanted
	// Unanswered says why nodes cannot open shared ports, by reservation key and node name.
	Unanswered map[string]map[string]string
	// Unheard has the ids of the nodes that were asked and did not answer.
	Unheard map[string]bool
	// Listeners has the HTTPS listeners, by node id.
	Listeners map[string]Listener
	// Proxies has what the nodes say about their proxies, by node id.
	Proxies map[string]Proxy
	// Visits is the leader's; zero if it has not answered.
	Visits serving.Visits
	// Requests has the requests to published services, by RequestAges.
	Requests Tallies
	// Pressures has the last report of each node, by id; also of one that has fallen silent since.
	Pressures map[string]HeardPressure
	// Lags and ReplicaObstacles are by the custody key of a server. An obstacle says why one node cannot have a replica.
	Lags             map[string]Lags
	ReplicaObstacles map[string][]string
	// MisplacedReplicas has the results of plan.Trust.MisplacedReplicas, by the same key.
	MisplacedReplicas map[string][]string
	// Remedies has the results of Remedies, by system. It is empty without a leader, when no action is possible.
	Remedies map[string][]Remedy
}

// Node is what was observed of a member.
type Node struct {
	Silent      bool
	GoneSince   time.Time // when the observer first saw it down or away in State
	Sick        string    // why it takes nothing new
	Fault       string    // why it no longer applies the log
	ClockOffset time.Duration
}

// Instance is what a node says about one of its instances.
type Instance struct {
	Running   bool
	Unhealthy bool
	Done      bool // its last run has completed
	Trouble   string
	Restarts  int
	Started   time.Time
	// SnapshotFailure is why the scheduled snapshot that is due could not be taken.
	SnapshotFailure string
	// Progressing says that its start takes long because of work on data.
	Progressing bool
	// TimesOut says that its health check gets no answer in time, rather than a bad one.
	TimesOut bool
	// Mirror is nil unless the instance is a mirror's primary.
	Mirror *Mirror
}

// Problems returns the problems of the cluster and of the observed systems, the most urgent first.
func Problems(s *state.State, seen Observations) []Problem {
	e := &examination{s: s.Still(), seen: seen}
	e.checkQuorum()
	e.checkReceivers()
	e.checkRecoveryKey()
	e.checkTokens()
	for _, n := range s.Nodes.All() {
		e.checkNode(n)
		e.checkPressure(n)
	}
	for system, wanted := range seen.Systems {
		e.checkSystem(system, wanted)
	}
	e.checkSharedPorts()
	e.checkCertificates()
	e.checkIngresses()
	e.checkRequests()
	for _, r := range s.Remotes.All() {
		e.checkRemote(r)
	}
	slices.SortFunc(e.found, compareProblems)
	e.attribute()
	slices.SortFunc(e.found, compareProblems) // a cause may have become more urgent
	return e.found
}

func compareProblems(a, b Problem) int {
	return cmp.Or(cmp.Compare(slices.Index(byUrgency, a.Severity), slices.Index(byUrgency, b.Severity)), cmp.Compare(a.System, b.System),
		cmp.Compare(a.Service, b.Service), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Code, b.Code), cmp.Compare(a.Message, b.Message))
}

type examination struct {
	s     *state.State
	seen  Observations
	found []Problem

	repairing map[generationID]bool // the results of repairs
}

// neglect is how long data may go without a new copy that is due, before that is critical.
const neglect = 24 * time.Hour

// severityOfGap returns that of a problem for which no new copies have been made since a time.
func (e *examination) severityOfGap(since time.Time) Severity {
	if !since.IsZero() && e.seen.Now.Sub(since) > neglect {
		return Critical
	}
	return Warning
}

func (e *examination) add(p Problem) {
	if p.Code == BackupTooOld || p.Code == SnapshotFailing || p.Code == ArchiveStuck {
		p.Severity = cmp.Or(p.Severity, e.severityOfGap(p.Since))
	}
	p.Severity = cmp.Or(p.Severity, severities[p.Code])
	e.found = append(e.found, p)
}
