package node

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
)

// recalling is a replica for the parts that must work after a reboot without a quorum: see journal.File.Recall.
type recalling struct {
	agent.Replica
	known func() *state.State
}

func (r recalling) State() *state.State { return r.known() }
