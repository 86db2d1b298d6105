package agent

import (
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func (a *Agent) addReplicaLags(s *state.State, all map[string]Observation) {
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

func (a *Agent) addMirrorStatus(s *state.State, all map[string]Observation) {
	if !isMirrorPrimary(s, a.cfg.Node) { // nodes without a mirror's primary return early, and so never touch their disk
		return
	}
	for _, m := range a.Replication.Mirrors() {
		record := s.Replication.At(state.MirrorKey(m.System))
		isLinked := m.Link == drbd.Syncing || m.Link == drbd.Connected
		lag := health.Lag{Streaming: isLinked && m.PeerDisk != drbd.Diskless, Bytes: m.OutOfSync}
		lags := health.Lags{}
		for _, node := range record.Nodes() {
			lags[node] = lag
		}
		seen := health.Mirror{Size: m.Size, Used: m.Room.Used, Free: m.Room.Free, Cramped: m.Room.Cramped, Held: m.Held, Comparison: m.Comparison}
		seen.Unchanged = a.mirrorStalledFor(m.System, mirrorProgress{record.Revision, lag, m.Held})
		for _, r := range s.ServiceInstances(m.System, state.MirrorService) {
			if ob, observed := all[r.Key]; observed && m.Primary {
				ob.Lags = &lags
				ob.Mirror = &seen
				all[r.Key] = ob
			}
		}
	}
}

func isMirrorPrimary(s *state.State, node string) bool {
	for component, all := range s.Replication.Refs("") {
		if all.Primary == node && state.IsMirror(component) {
			return true
		}
	}
	return false
}

type mirrorProgress struct {
	revision uint64
	lag      health.Lag
	held     bool
}

type mirrorObservation struct {
	progress mirrorProgress
	at       time.Time
}

func (a *Agent) mirrorStalledFor(system string, now mirrorProgress) time.Duration {
	stored, _ := a.mirrorLooks.Load(system)
	if first, known := stored.(mirrorObservation); known && first.progress == now {
		return time.Since(first.at)
	}
	a.mirrorLooks.Store(system, mirrorObservation{now, time.Now()})
	return 0
}
