package agent

import (
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// tellLags adds the lags of their replicas to the observations of this node's primaries.
func (a *Agent) tellLags(s *state.State, all map[string]Observation) {
	for _, lag := range a.Replication.Lags() {
		system, service, _ := state.SplitCustodyKey(lag.Component)
		for _, r := range s.ServiceInstances(system, service) {
			ob := all[r.Key]
			if !ob.Running {
				continue
			}
			if ob.Lags == nil {
				ob.Lags = &health.Lags{}
			}
			(*ob.Lags)[lag.Node], all[r.Key] = health.Lag{Streaming: lag.Streaming, Bytes: lag.Bytes, Time: lag.Time}, ob
		}
	}
}
