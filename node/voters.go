package node

import (
	"github.com/isonomia-mesh/isonomia/node/server"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

// fewestForALoss is the number of voters from which a cluster outlives one of them.
const fewestForALoss = 3

// votersComplete is false between the joining of the third manager and its vote. Once that node answers, people rely on
// the cluster to outlive a machine.
func (n *Node) votersComplete() bool {
	s, fit := n.fsm.State(), 0
	for _, id := range raftfsm.WantedServers(s) {
		if node := s.Nodes.At(id); node.Takes() && node.TakesNothingNew() == "" {
			fit++
		}
	}
	return fit != fewestForALoss || !s.Nodes.At(n.id.ID).Server || len(server.Voters(n.fsm)) >= fewestForALoss
}
