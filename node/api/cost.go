package api

import (
	"slices"
	"time"
)

// FailureCost says what it costs a system at worst if a node dies with its disk.
type FailureCost struct {
	// Message is all of this but the remedy, as one sentence.
	Message string `json:"message"`
	// Nodes are those whose death causes the downtime or the loss.
	Nodes []string `json:"nodes"`
	// Downtime says what ends the longest outage: none|spare|promotion|new_replica|take_over|operator|return.
	Downtime string `json:"downtime"`
	// DownSeconds is about how long it takes until a promotion or a take-over. Loading the data and starting come on top.
	DownSeconds int `json:"down_seconds,omitempty"`
	// Down are the services with that downtime, without those that depend on them.
	Down []string `json:"down,omitempty"`
	// QuorumLost says that no leader would be left to end it.
	QuorumLost bool `json:"quorum_lost,omitempty"`
	// Loss is the greatest loss of data: none|writes|all.
	Loss string `json:"loss"`
	// Lost are the services, and the paths of nodes, with that loss.
	Lost []string `json:"lost,omitempty"`
	// Copy says from what they would go on after a loss of writes: snapshot|backup.
	Copy string `json:"copy,omitempty"`
	// CopyAt is the time of the oldest such copy. A plan has CopyEverySeconds instead, if a schedule makes the copy.
	CopyAt           time.Time `json:"copy_at,omitzero"`
	CopyEverySeconds int       `json:"copy_every_seconds,omitempty"`
	Remedy           *Remedy   `json:"remedy,omitempty"`
}

// Remedy is the next step that lowers a FailureCost.
type Remedy struct {
	Kind    string `json:"kind"` // remote|managers|revive|volume|manage|place|snapshot|copies|take_over|replicas|mirror|sync|instances
	Message string `json:"message"`
	// Paste is the command, or the line of the model or Compose file, that follows the message.
	Paste string `json:"paste,omitempty"`
}

// ChangesServices reports whether the plan does more to a service than to change the policy of its snapshots.
func (p Plan) ChangesServices() bool {
	return slices.ContainsFunc(p.Changes, func(c Change) bool { return !c.PolicyOnly })
}
