package metrics

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/usage"
)

// Cluster is what a node knows of the whole cluster.
type Cluster struct {
	State *state.State
	Seen  health.Observations
}

// Reporter returns the id of the one node that reports the cluster's metrics: the leader, or else the first manager that
// is alive. It is "" if there is none.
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
	c.metric("cluster_info", "Always 1.", "id")(1, k.State.Cluster.ID)
	up := c.metric("cluster_node_up", "1 if the node is up, 0 if it is down. While the cluster has no leader, 0 means that the node does not respond.", labelNode)
	for id, n := range k.State.Nodes.All() {
		switch {
		case n.Left || n.Removed:
		case k.Seen.Leader == "":
			up.flag(!k.Seen.Nodes[id].Silent, n.Name)
		default:
			up.flag(!n.Down, n.Name)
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
	expiry := c.metric("cluster_certificate_expiry_timestamp_seconds", "When the TLS certificate of an ingress host expires.", labelSystem, "host")
	for host, need := range plan.CertificateNeeds(k.State) {
		expiry.time(k.State.Certificates.At(host).Issued.NotAfter, need.System, host)
	}
}

func (k *Cluster) collectProblems(c *collector) {
	problems := c.metric("cluster_problems", "Number of problems that isonomia status lists now.", "code", "severity", labelSystem, labelService, labelNode)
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
		generation = c.metric("cluster_generation", "Number of the system's newest generation (deployed version).", labelSystem)
		wanted     = c.metric("cluster_instances_wanted", "Number of instances that should be running, including those that no node has capacity for. 0 for a job or a stopped service.", labelSystem, labelService)
		ready      = c.metric("cluster_instances_ready", "Number of instances that are ready, or are sleeping until a client connects.", labelSystem, labelService)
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
		taken    = c.metric("cluster_last_snapshot_timestamp_seconds", "When the newest snapshot that has not failed verification was taken.", labelSystem, labelService)
		verified = c.metric("cluster_last_verification_timestamp_seconds", "When a snapshot last passed its test restore.", labelSystem, labelService)
		offsite  = c.metric("cluster_last_offsite_timestamp_seconds", "When the newest usable snapshot on the remote was taken.", labelSystem, labelService, "remote")
		drilled  = c.metric("cluster_last_drill_timestamp_seconds", "When a restore drill last passed.", labelSystem, labelService)
		backedUp = c.metric("cluster_last_backup_timestamp_seconds", "When the backup remote received its newest backup.", "remote")
	)
	for name, r := range s.Remotes.All() {
		backedUp.time(r.Last.At, name)
	}
	for of, component := range components(s) {
		newest, _ := s.NewestSnapshot(plan.BackedUpIn(s, component), func(x state.Snapshot) bool { return !x.Bad() })
		taken.time(newest.At, of.System, of.Name)
		verified.time(lastProven(s.ComponentSnapshots(plan.BackedUpIn(s, component))), of.System, of.Name)
		drill, _ := s.Drills.At(component).LastPassed()
		drilled.time(drill.At, of.System, of.Name)
		for remote := range s.Remotes.All() {
			if have, _ := plan.UsableCopy(s, remote, component); !s.Policy(of.System, of.Name).NotOffsite {
				offsite.time(have.Taken, of.System, of.Name, remote)
			}
		}
	}
}

// components returns the custody keys of the deployed services with managed state.
func components(s *state.State) map[usage.Service]string {
	keys := map[usage.Service]string{}
	for _, r := range s.Instances.Refs("") {
		if r.HasSnapshots() && !r.Obsolete {
			keys[usage.Service{System: r.System, Name: r.Service}] = r.CustodyKey()
		}
	}
	return keys
}

func lastProven(snapshots []state.Snapshot) (last time.Time) {
	for _, x := range snapshots {
		if x.Kind().CanBeNewest() && x.Proven.After(last) {
			last = x.Proven
		}
	}
	return last
}
