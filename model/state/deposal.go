package state

import "slices"

// A primary whose node is still up is replaced in two steps. First, Depose freezes the set of replicas that its commits wait for, so each of them has
// every commit that the primary still acknowledges. Then one of them is promoted, without any help from the old node. Since Version 13.

// ReportPrimary is the command with which a node reports whether its primary database server can commit.
type ReportPrimary struct {
	Component string `cbor:"1,keyasint"`
	Node      string `cbor:"2,keyasint"`
	Epoch     uint64 `cbor:"3,keyasint"`           // the command is refused unless the data's ownership record still has this Custody.Epoch
	Failure   string `cbor:"4,keyasint,omitempty"` // why the primary cannot commit; empty if it can
	// Ahead names a replica that has WAL which the stopped primary has lost.
	Ahead string `cbor:"5,keyasint,omitempty"`
	// Cause is the machine-readable code for Failure. Since Version 17.
	Cause PrimaryCause `cbor:"6,keyasint,omitempty" json:",omitempty"`
}

// PrimaryCause is a code for why a primary cannot commit. Decisions use this code, and the accompanying text is only for users.
type PrimaryCause string

// The reasons why a database's primary cannot commit.
const (
	PrimaryFaulty   PrimaryCause = "faulty"   // the primary's server or disk has failed
	PrimaryCompares PrimaryCause = "compares" // the primary accepts no clients until it has compared its data with a replica's
)

// Depose is the command that sets Replication.Deposed, which freezes the set of synchronous replicas so that one can be promoted.
type Depose struct {
	Component string `cbor:"1,keyasint"`
	Base      uint64 `cbor:"2,keyasint"`           // the command is refused unless Replication.Revision still has this value
	Undo      bool   `cbor:"3,keyasint,omitempty"` // clears Deposed again, because no replica was promoted
}

// Acquit is the command that clears Replication.Suspects, the list of nodes on which the primary has failed.
type Acquit struct {
	Component string `cbor:"1,keyasint"`
	Base      uint64 `cbor:"2,keyasint"` // the command is refused unless Replication.Revision still has this value
}

// Nominate is the command that lets a user promote a copy that may lack acknowledged commits. The copy becomes the only Unproven replica.
type Nominate struct {
	Component string `cbor:"1,keyasint"`
	Base      uint64 `cbor:"2,keyasint"` // the command is refused unless Replication.Revision still has this value
	Node      string `cbor:"3,keyasint"`
}

func (ReportPrimary) command() {}
func (Depose) command()        {}
func (Acquit) command()        {}
func (Nominate) command()      {}

// replicationAtRevision returns a server's replication record, and a refusal unless the record has the revision base.
func replicationAtRevision(s *State, component string, base uint64) (all Replication, refused Result) {
	all, exists := s.Replication.Get(component)
	switch {
	case s.Version < fourthRelease:
		refused = refuse(ErrInvalid, "every node must be upgraded first")
	case !exists || all.Revision != base || all.Primary == "":
		refused = refuse(ErrStale, "the replicas of %.200q have changed", component)
	}
	return all, refused
}

func (t *tx) applyPrimaryHealthReport(c ReportPrimary) Result {
	all, refused := replicationAtRevision(t.s, c.Component, t.s.Replication.At(c.Component).Revision) // accept any revision, because a node with a failing disk has an outdated State
	ahead, named := all.Replica(c.Ahead)
	switch {
	case refused.Code != OK:
		return refused
	case all.Primary != c.Node || t.s.Custody.At(c.Component).Epoch != c.Epoch:
		return refuse(ErrDenied, "%s is not the primary", t.s.NodeName(c.Node))
	case all.Behind && c.Failure == "", c.Ahead != "" && (!named || c.Failure == ""):
		return refuse(ErrInvalid, "a primary that is behind a replica has a failure")
	}
	all.Failure = cut(c.Failure, maxFailure)
	if t.s.Version >= fifthRelease {
		all.Cause = PrimaryCause(cut(string(c.Cause), MaxNameLength))
	}
	if c.Ahead == "" {
		t.s.Replication = t.s.Replication.Set(c.Component, all)
		return Result{}
	}
	ahead.Whole, all.Behind, all.Revision = true, true, t.index
	putReplica(t.s, c.Component, all, ahead)
	return Result{}
}

func (t *tx) deposePrimary(c Depose) Result {
	all, refused := replicationAtRevision(t.s, c.Component, c.Base)
	if refused.Code == OK {
		all.Deposed, all.Revision = !c.Undo, t.index
		t.s.Replication = t.s.Replication.Set(c.Component, all)
	}
	return refused
}

func (t *tx) clearSuspectedPrimaryNodes(c Acquit) Result {
	all, refused := replicationAtRevision(t.s, c.Component, c.Base)
	if refused.Code == OK {
		all.Suspects, all.Revision = nil, t.index
		t.s.Replication = t.s.Replication.Set(c.Component, all)
	}
	return refused
}

func (t *tx) nominateReplicaForPromotion(c Nominate) Result {
	all, refused := replicationAtRevision(t.s, c.Component, c.Base)
	_, named := all.Replica(c.Node)
	switch {
	case refused.Code != OK:
		return refused
	case !t.s.IsMember(c.Node) || c.Node == all.Primary || !named && len(all.Replicas) >= maxReplicaNodes:
		return refuse(ErrInvalid, "%s cannot have a further replica", t.s.NodeName(c.Node))
	}
	if all.Replicas, all.Revision = slices.Clone(all.Replicas), t.index; !named {
		all.Replicas = append(all.Replicas, t.newReplica(c.Node))
	}
	for i := range all.Replicas {
		x := &all.Replicas[i]
		x.Unproven = x.Node == c.Node && !x.HasAll()
	}
	t.s.Replication = t.s.Replication.Set(c.Component, all)
	return Result{}
}

// WithNominee returns a copy of s as it would be after a Nominate command for node, for use in plans. An empty node changes nothing.
func (s *State) WithNominee(component, node string) *State {
	then := *s
	then.answers = nil
	(&tx{s: &then, index: s.Index}).nominateReplicaForPromotion(Nominate{Component: component, Base: s.Replication.At(component).Revision, Node: node})
	return &then
}

// replanInstancesOfOldPrimary resets the instances of a server and its databases on node, so that a failover need not wait for them to stop.
func (t *tx) replanInstancesOfOldPrimary(component, node, why string) {
	for _, r := range nodeInstances(t.s, node) {
		if (r.Managed || r.Mirrored) && r.FailoverKey() == component && r.Phase != Lost {
			r.MayRun = false
			t.replan(r, why)
		}
	}
}
