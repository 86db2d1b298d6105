package server

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// This file shows logs by container, as Docker does: see api.LogQuery.Containers.

// startOfContainer returns the position before which one of this node's logs has only the lines of replaced containers. isCurrent is false if
// it has nothing else.
func (n *streams) startOfContainer(q logQuery) (start logs.Position, isCurrent bool) {
	s := n.cluster.State()
	instances := s.ServiceInstances(q.system, q.service)
	if len(instances) == 0 {
		return startOfFailedDeployment(s, q.system, agent.ReadLogStarts(n.logPath(q)))
	}
	var ofThisLog *state.Instance
	for i, r := range instances {
		if r.Index == q.index && (ofThisLog == nil || n.rankOfInstance(r) > n.rankOfInstance(*ofThisLog)) {
			ofThisLog = &instances[i]
		}
	}
	if ofThisLog == nil {
		return 0, false
	}
	start, exists := agent.ContainerLogStart(n.dir, n.logPath(q), ofThisLog.InstanceSpec)
	hasRunHere := ofThisLog.Node == n.cluster.Self && ofThisLog.Phase != state.Planned && ofThisLog.Phase != state.Prepared
	return start, exists || hasRunHere
}

// rankOfInstance says which of a replica's instances a log belongs to: preferably one on this node, and then one that is not being replaced.
func (n *streams) rankOfInstance(r state.Instance) (rank int) {
	if r.Node == n.cluster.Self {
		rank += 2
	}
	if !r.Obsolete {
		rank++
	}
	return rank
}

// startOfFailedDeployment is startOfContainer for a service that has no container. If a rollback has just removed it, its lines say why.
func startOfFailedDeployment(s *state.State, system string, starts agent.LogStarts) (start logs.Position, isCurrent bool) {
	newest, known := s.Intent(system, s.Systems.At(system).Intent)
	if !known { // this node may be behind
		return 0, true
	}
	return starts.OfIntent, newest.Kind == state.KindAuto && starts.Intent+1 >= newest.Number
}

func currentInstances(s *state.State, system, service string) []state.Instance {
	return slices.DeleteFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return r.Obsolete })
}

// lastLinesOfEachContainer returns the last q.tail lines of each container. A container that has moved has lines on several nodes.
func lastLinesOfEachContainer(s *state.State, q logQuery, all logLines) []api.LogLine {
	type container struct {
		service, node string
		index         int
	}
	isSpread := map[string]bool{}
	for r := range s.SystemRefs(q.system) {
		if _, known := isSpread[r.Service]; !known && !r.Obsolete {
			isSpread[r.Service] = slices.ContainsFunc(currentInstances(s, q.system, r.Service), func(other state.Instance) bool { return other.Node != r.Node })
		}
	}
	var kept []api.LogLine
	counts := map[container]int{}
	for _, line := range slices.Backward(slices.Collect(all)) {
		of := container{service: line.Service, index: line.Index}
		if isSpread[line.Service] {
			of.node = line.Node
		}
		if counts[of]++; counts[of] <= q.tail {
			kept = append(kept, line)
		}
	}
	slices.Reverse(kept)
	return kept
}
