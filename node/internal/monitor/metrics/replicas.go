package metrics

import "github.com/isonomia-mesh/isonomia/model/state"

func (k *Cluster) collectReplicas(c *collector) {
	define := func(name, help string) metric {
		return c.metric("cluster_"+name, help, labelSystem, labelService, labelNode)
	}
	var (
		s       = k.State
		wanted  = c.metric("cluster_replicas_wanted", "Replicas that the model of a database server asks for.", labelSystem, labelService)
		primary = define("primary", "1 for the node of the server's primary, 0 for those of its replicas.")
		inSync  = define("replica_in_sync", "1 if the replica has every acknowledged commit.")
		bytes   = define("replica_lag_bytes", "WAL by which it is behind. Absent while it does not stream.")
		seconds = define("replica_lag_seconds", "Time by which it is behind. Absent while it does not stream.")
	)
	for of, component := range components(s) {
		all := s.Replication.At(component)
		if all.Primary == "" {
			continue
		}
		wanted(float64(s.PolicyOf(component).Replicas), of.System, of.Name)
		primary(1, of.System, of.Name, s.NodeName(all.Primary))
		for _, replica := range all.Replicas {
			labels := []string{of.System, of.Name, s.NodeName(replica.Node)}
			primary(0, labels...)
			inSync.flag(replica.Status == state.Sync, labels...)
			if lag := k.Seen.Lags[component][replica.Node]; lag.Streaming {
				bytes(float64(lag.Bytes), labels...)
				seconds(lag.Time.Seconds(), labels...)
			}
		}
	}
}
