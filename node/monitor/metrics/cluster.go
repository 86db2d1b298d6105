package metrics

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/usage"
)

// Cluster is the input for the cluster-wide metrics.
type Cluster struct {
	State *state.State
	Seen  health.Observations
}

// Reporter returns the id of the one node that reports the cluster-wide metrics: the leader, or else the first live manager, or else "".
func Reporter(s *state.State, leader string, alive func(node string) bool) string {
	if leader != "" {
		return leader
	}
	for id, n := range s.Nodes.All() {
		if n.Server && s.IsMember(id) && alive(id) {
			return id
		}
	}
	return ""
}

func (k *Cluster) collect(c *collector) {
	c.defineMetric("cluster_info", "Always 1.", "id")(1, k.State.Cluster.ID)
	up := c.defineMetric("cluster_node_up", "1 if the node is up, 0 if it is down. While the cluster has no leader, 0 means that the node does not respond.", labelNode)
	for id, n := range k.State.Nodes.All() {
		switch {
		case n.Left || n.Removed:
		case k.Seen.Leader == "":
			up.addBool(!k.Seen.Nodes[id].Silent, n.Name)
		default:
			up.addBool(!n.Down, n.Name)
		}
	}
	k.collectProblems(c)
	k.collectSystems(c)
	k.collectReplicas(c)
	k.collectMirrors(c)
	k.collectBackups(c)
	k.collectCertificates(c)
}

func (k *Cluster) collectCertificates(c *collector) {
	expiry := c.defineMetric("cluster_certificate_expiry_timestamp_seconds", "When the TLS certificate of an ingress host expires.", labelSystem, "host")
	approved := c.defineMetric("cluster_approved_hosts", "Number of hosts that the application has approved with approve_hosts. They have no metrics of their own.", labelSystem)
	for host, need := range certs.CertificateNeeds(k.State) {
		if !need.Approved {
			expiry.addTimestamp(k.State.Certificates.At(host).Issued.NotAfter, need.System, host)
		}
	}
	if system := k.State.HostOwner(state.AnyHost); system != "" {
		approved(float64(len(k.State.ApprovedHosts(system))), system)
	}
}

func (k *Cluster) collectProblems(c *collector) {
	problems := c.defineMetric("cluster_problems", "Number of problems that isonomia status lists now.", "code", "severity", labelSystem, labelService, labelNode)
	counts := map[[5]string]float64{}
	for _, p := range health.Problems(k.State, k.Seen) {
		counts[[...]string{string(p.Code), string(p.Severity), p.System, p.Service, p.Node}]++
	}
	for labels, count := range counts {
		problems(count, labels[:]...)
	}
}

func (k *Cluster) collectSystems(c *collector) {
	var (
		generation = c.defineMetric("cluster_generation", "Number of the system's newest generation (deployed version).", labelSystem)
		wanted     = c.defineMetric("cluster_instances_wanted", "Number of instances that should be running, including those that no node has capacity for. 0 for a job or a stopped service.", labelSystem, labelService)
		ready      = c.defineMetric("cluster_instances_ready", "Number of instances that are ready, or are sleeping until a client connects.", labelSystem, labelService)
	)
	for system, sys := range k.State.Systems.All() {
		counts := health.Counts(k.State, k.Seen, system)
		if len(counts) > 0 {
			generation(float64(sys.Generation), system)
		}
		for service, n := range counts {
			wanted(float64(n.Wanted), system, service)
			ready(float64(n.Ready), system, service)
		}
	}
}

func (k *Cluster) collectBackups(c *collector) {
	var (
		s        = k.State
		taken    = c.defineMetric("cluster_last_snapshot_timestamp_seconds", "When the newest snapshot that has not failed verification was taken.", labelSystem, labelService)
		verified = c.defineMetric("cluster_last_verification_timestamp_seconds", "When a snapshot last passed its test restore.", labelSystem, labelService)
		offsite  = c.defineMetric("cluster_last_offsite_timestamp_seconds", "When the newest usable snapshot on the remote was taken.", labelSystem, labelService, "remote")
		drilled  = c.defineMetric("cluster_last_drill_timestamp_seconds", "When a restore drill last passed.", labelSystem, labelService)
		backedUp = c.defineMetric("cluster_last_backup_timestamp_seconds", "When the backup remote received its newest backup.", "remote")
	)
	for name, r := range s.Remotes.All() {
		backedUp.addTimestamp(r.Last.At, name)
	}
	for of, component := range managedDataKeys(s) {
		newest, _ := s.NewestSnapshot(snapshots.BackedUpIn(s, component), func(x state.Snapshot) bool { return !x.Bad() })
		taken.addTimestamp(newest.At, of.System, of.Name)
		verified.addTimestamp(lastVerifiedAt(s.ComponentSnapshots(snapshots.BackedUpIn(s, component))), of.System, of.Name)
		drill, _ := s.Drills.At(component).LastPassed()
		drilled.addTimestamp(drill.At, of.System, of.Name)
		for remote := range s.Remotes.All() {
			if have, _ := snapshots.UsableCopy(s, remote, component); !s.Policy(of.System, of.Name).NotOffsite {
				offsite.addTimestamp(have.Taken, of.System, of.Name, remote)
			}
		}
	}
}

// managedDataKeys returns, for each deployed service with managed data, the key under which State records that data (its custody key).
func managedDataKeys(s *state.State) map[usage.Service]string {
	keys := map[usage.Service]string{}
	for _, r := range s.Instances.Refs("") {
		if r.HasSnapshots() && !r.Obsolete {
			keys[usage.Service{System: r.System, Name: r.Service}] = r.CustodyKey()
		}
	}
	return keys
}

func lastVerifiedAt(snapshots []state.Snapshot) (last time.Time) {
	for _, x := range snapshots {
		if x.Kind().CanBeNewest() && x.Proven.After(last) {
			last = x.Proven
		}
	}
	return last
}
