package node

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
)

// journalBackedReplica serves State from the journal until raft catches up, so that a rebooted node works without a quorum. See journal.File.Recall.
type journalBackedReplica struct {
	agent.Replica
	known func() *state.State
}

func (r journalBackedReplica) State() *state.State { return r.known() }
