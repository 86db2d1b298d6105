package api

import "time"

// RolePrimary is the Role of the instance that takes the writes of a server.
const RolePrimary = "primary"

// Kinds of Event.
const (
	EventPromotion = "promotion" // a replica has become the primary
	EventReplica   = "replica"   // one was added or dropped, or has entered or left sync
)

// Replica is a standby of a database server, or the second side of a mirror. It is no Instance: it comes and goes without a generation.
type Replica struct {
	System    string    `json:"system"`
	Service   string    `json:"service"`
	Node      string    `json:"node"`   // name
	Status    string    `json:"status"` // async|catching-up|sync; the last has every acknowledged commit
	Condition Condition `json:"condition"`
	Reason    string    `json:"reason,omitempty"` // why it is not ready
	Port      int       `json:"port,omitempty"`   // closed if the primary's is
	// Lag is absent if the replica does not stream, or the primary's node did not answer.
	Lag *ReplicaLag `json:"lag,omitempty"`
	// Mirror says that it is a mirror's.
	Mirror bool `json:"mirror,omitempty"`
	// PercentCopied is present while a mirror's replica is filled, or catches up.
	PercentCopied *int `json:"percent_copied,omitempty"`
	// Compared is when the two copies of a mirror were last compared; absent if they never were.
	Compared time.Time `json:"compared,omitzero"`
	// PercentCompared is present while they are being compared. The replica stays in sync meanwhile.
	PercentCompared *int `json:"percent_compared,omitempty"`
}

// MirrorDisk is the disk with the mirrored data of a system.
type MirrorDisk struct {
	Size int64 `json:"size"`           // bytes, on each of its nodes
	Used int64 `json:"used,omitempty"` // absent until it has been measured
	Held bool  `json:"held,omitempty"` // writes wait for the replica
}

// ReplicaLag says how far a replica is behind its primary.
type ReplicaLag struct {
	Bytes   int64   `json:"bytes"` // of WAL, or of a mirror's disk
	Seconds float64 `json:"seconds"`
}

// Promotion names the replica that takes the place of a lost primary.
type Promotion struct {
	Node string `json:"node"` // name
	// Unproven says that it may lack commits: it is Lagging, or the cluster was rebuilt since it was known to be in sync.
	Unproven bool `json:"unproven,omitempty"`
	// Lagging says that commits did not wait for it.
	Lagging bool `json:"lagging,omitempty"`
	// Mirror says that it is a mirror's.
	Mirror bool `json:"mirror,omitempty"`
	// Unconfirmed says that this side of a mirror has been down since it was last known to be in sync.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// Loss says what the promotion costs, for people.
func (p Promotion) Loss() string {
	noun := "commit"
	if p.Mirror {
		noun = "write"
	}
	if p.Lagging {
		return "it may lack the newest " + noun + "s"
	}
	if p.Unproven {
		return "it may lack " + noun + "s, if it fell behind just before the cluster was rebuilt"
	}
	if p.Unconfirmed {
		return "it may lack the last writes that the old primary accepted before it went down"
	}
	return "no acknowledged " + noun + " is lost"
}
