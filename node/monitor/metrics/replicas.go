package metrics

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func (k *Cluster) collectReplicas(c *collector) {
	define := func(name, help string) seriesAdder {
		return c.defineMetric("cluster_"+name, help, labelSystem, labelService, labelNode)
	}
	var (
		s       = k.State
		wanted  = c.defineMetric("cluster_replicas_wanted", "Number of replicas configured for a database server or a mirrored disk.", labelSystem, labelService)
		primary = define("primary", "1 for the node that runs the primary, 0 for the nodes that run its replicas.")
		inSync  = define("replica_in_sync", "1 if the replica has every acknowledged write.")
		bytes   = define("replica_lag_bytes", "Bytes of WAL or of a mirrored disk by which the replica is behind. Absent while the replica is not streaming.")
		seconds = define("replica_lag_seconds", "Time by which a database replica is behind. Absent while the replica is not streaming.")
	)
	for component, all := range s.Replication.All() {
		system, service, _ := state.SplitCustodyKey(component)
		isWanted := func(r state.Instance) bool { return r.Replicates && !r.Obsolete }
		if all.Primary == "" || !slices.ContainsFunc(s.ServiceInstances(system, service), isWanted) {
			continue
		}
		wanted(float64(s.PolicyOf(component).Replicas), system, service)
		primary(1, system, service, s.NodeName(all.Primary))
		for _, replica := range all.Replicas {
			labels := []string{system, service, s.NodeName(replica.Node)}
			primary(0, labels...)
			inSync.addBool(replica.Status == state.Sync, labels...)
			if lag := k.Seen.Lags[component][replica.Node]; lag.Streaming {
				bytes(float64(lag.Bytes), labels...)
				if !state.IsMirror(component) {
					seconds(lag.Time.Seconds(), labels...)
				}
			}
		}
	}
}

func (k *Cluster) collectMirrors(c *collector) {
	var (
		size     = c.defineMetric("cluster_mirror_size_bytes", "Size of a mirror's disk, on each of its nodes.", labelSystem)
		used     = c.defineMetric("cluster_mirror_used_bytes", "Space in use on a mirror's disk.", labelSystem)
		held     = c.defineMetric("cluster_mirror_writes_held", "1 while writes to the mirrored disk are waiting for the replica.", labelSystem)
		compared = c.defineMetric("cluster_mirror_compared_timestamp_seconds", "When the two copies of the mirrored disk were last compared. Absent if they never were.", labelSystem)
	)
	bySystem := map[string]*health.Mirror{} // one entry per system, because an old and a new instance may report the same disk
	for key, seen := range k.Seen.Instances {
		if seen.Mirror == nil {
			continue
		}
		if r := k.State.Instances.At(key); r.IsMirror() && k.State.Replication.At(r.CustodyKey()).Primary == r.Node {
			bySystem[r.System] = seen.Mirror
		}
	}
	for system, m := range bySystem {
		size(float64(m.Size), system)
		if m.Used > 0 {
			used(float64(m.Used), system)
		}
		held.addBool(m.Held, system)
		if at := k.State.Replication.At(state.MirrorKey(system)).Compared; !at.IsZero() {
			compared(float64(at.Unix()), system)
		}
	}
}
