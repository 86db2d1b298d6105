package node

import (
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

const minVotersForFaultTolerance = 3

// hasExpectedVoters is false while the third manager has joined but is not yet a voter. Once that node answers, users expect the cluster to survive a
// failure.
func (n *Node) hasExpectedVoters() bool {
	s, fit := n.fsm.State(), 0
	for _, id := range raftfsm.WantedServers(s) {
		if node := s.Nodes.At(id); node.Takes() && node.TakesNothingNew() == "" {
			fit++
		}
	}
	return fit != minVotersForFaultTolerance || !s.Nodes.At(n.id.ID).Server || len(n.cluster.Voters()) >= minVotersForFaultTolerance
}
