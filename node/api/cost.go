package api

import (
	"slices"
	"time"
)

// FailureCost describes the worst downtime and data loss that a system suffers if one node fails and its disk is lost.
type FailureCost struct {
	// Message summarizes the other fields, except Remedy, in one sentence.
	Message string `json:"message"`
	// Nodes lists the nodes whose failure causes the downtime or the data loss.
	Nodes []string `json:"nodes"`
	// Downtime says what ends the longest outage: none|spare|promotion|new_replica|take_over|operator|return.
	Downtime string `json:"downtime"`
	// DownSeconds estimates the time until a promotion or failover begins. It excludes loading the data and starting the service.
	DownSeconds int `json:"down_seconds,omitempty"`
	// Down lists the services that suffer this downtime, without their dependents.
	Down []string `json:"down,omitempty"`
	// QuorumLost is set if the failure would cost the cluster its quorum, so that no leader could end the outage.
	QuorumLost bool `json:"quorum_lost,omitempty"`
	// Loss is the greatest loss of data: none|writes|all.
	Loss string `json:"loss"`
	// Lost lists the services and host paths that suffer this data loss.
	Lost []string `json:"lost,omitempty"`
	// Copy says what the services would resume from after losing writes: snapshot|backup.
	Copy string `json:"copy,omitempty"`
	// CopyAt is the time of the oldest snapshot or backup that would be used. For scheduled copies, a plan has CopyEverySeconds instead.
	CopyAt           time.Time `json:"copy_at,omitzero"`
	CopyEverySeconds int       `json:"copy_every_seconds,omitempty"`
	Remedy           *Remedy   `json:"remedy,omitempty"`
}

// Remedy is a suggested next step that reduces the downtime or data loss from a node failure.
type Remedy struct {
	Kind    string `json:"kind"` // remote|managers|revive|volume|manage|place|snapshot|copies|take_over|replicas|mirror|sync|instances
	Message string `json:"message"`
	// Paste is a command, or a line for the model or Compose file, that is shown after the message for the user to copy.
	Paste string `json:"paste,omitempty"`
}

// ChangesServices reports whether the plan changes any service in more than its snapshot policy.
func (p Plan) ChangesServices() bool {
	return slices.ContainsFunc(p.Changes, func(c Change) bool { return !c.PolicyOnly })
}
