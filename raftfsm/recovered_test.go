package raftfsm

import "github.com/isonomia-mesh/isonomia/model/state"

// recordRecovery commits a system from a backup, with a state and a job that was done.
func (s *sim) recordRecovery() {
	const system = "recovered"
	node := s.nodes[0].id
	snap := state.Snapshot{System: system, Service: "db", Container: "process", Generation: 7, ID: "data", Of: 1, Node: node, Holders: []string{node}}
	job := state.InstanceSpec{Key: state.InstanceKey(node, system), System: system, Service: "once", Node: node, Job: true}
	s.accept(state.Begin{Proposal: system, System: system, Kind: state.KindRecover, At: s.now, Transplant: &state.Transplant{Backup: "b1", Nodes: map[string]string{"old": "n1"}}},
		state.Part{Proposal: system, Added: []state.InstanceSpec{job},
			Recovered: []state.RecoveredState{{Component: system + "/db/process", Snapshots: []state.Snapshot{snap}, ServerSQL: true}}},
		state.Commit{Proposal: system, Parts: 1})
}
