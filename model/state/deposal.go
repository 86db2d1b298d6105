package state

import "slices"

// A primary whose node lives is replaced in two steps. Depose freezes the replicas that its commits wait for, so whatever it
// still acknowledges is on each of them. Then one of them is promoted, without any help from the old node. Since Version 13.

// ReportPrimary sets what the node of a primary says of it.
type ReportPrimary struct {
	Component string `cbor:"1,keyasint"`
	Node      string `cbor:"2,keyasint"`
	Epoch     uint64 `cbor:"3,keyasint"`           // of the custody
	Failure   string `cbor:"4,keyasint,omitempty"` // why it cannot commit; "" = it can
	// Ahead names a replica that has WAL which the stopped primary has lost.
	Ahead string `cbor:"5,keyasint,omitempty"`
	// Cause is the code of Failure. Since Version 17.
	Cause PrimaryCause `cbor:"6,keyasint,omitempty" json:",omitempty"`
}

// PrimaryCause says why a primary cannot commit. Decisions read it, and people the text beside it.
type PrimaryCause string

// Causes.
const (
	PrimaryFaulty   PrimaryCause = "faulty"   // its server or its disk has failed
	PrimaryCompares PrimaryCause = "compares" // it does not open before a replica has answered
)

// Depose sets Replication.Deposed.
type Depose struct {
	Component string `cbor:"1,keyasint"`
	Base      uint64 `cbor:"2,keyasint"`           // Replication.Revision
	Undo      bool   `cbor:"3,keyasint,omitempty"` // no replica has taken its place
}

// Acquit empties Replication.Suspects.
type Acquit struct {
	Component string `cbor:"1,keyasint"`
	Base      uint64 `cbor:"2,keyasint"` // Replication.Revision
}

// Nominate lets a person promote a copy that may lack acknowledged commits: it becomes the only Unproven replica.
type Nominate struct {
	Component string `cbor:"1,keyasint"`
	Base      uint64 `cbor:"2,keyasint"` // Replication.Revision
	Node      string `cbor:"3,keyasint"`
}

func (ReportPrimary) command() {}
func (Depose) command()        {}
func (Acquit) command()        {}
func (Nominate) command()      {}

// replicationAt returns a server's record if it has the given revision, or else the refusal.
func replicationAt(s *State, component string, base uint64) (all Replication, refused Result) {
	all, exists := s.Replication.Get(component)
	switch {
	case s.Version < DeposalVersion:
		refused = refuse(ErrInvalid, "every node must be upgraded first")
	case !exists || all.Revision != base || all.Primary == "":
		refused = refuse(ErrStale, "the replicas of %.200q have changed", component)
	}
	return all, refused
}

func (t *tx) reportPrimary(c ReportPrimary) Result {
	all, refused := replicationAt(t.s, c.Component, t.s.Replication.At(c.Component).Revision) // a node whose disk fails has an old State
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
	if t.s.Version >= CopiesVersion {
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

func (t *tx) depose(c Depose) Result {
	all, refused := replicationAt(t.s, c.Component, c.Base)
	if refused.Code == OK {
		all.Deposed, all.Revision = !c.Undo, t.index
		t.s.Replication = t.s.Replication.Set(c.Component, all)
	}
	return refused
}

func (t *tx) acquit(c Acquit) Result {
	all, refused := replicationAt(t.s, c.Component, c.Base)
	if refused.Code == OK {
		all.Suspects, all.Revision = nil, t.index
		t.s.Replication = t.s.Replication.Set(c.Component, all)
	}
	return refused
}

func (t *tx) nominate(c Nominate) Result {
	all, refused := replicationAt(t.s, c.Component, c.Base)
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

// WithNominee returns a copy of s after a Nominate, for plans. Without a node nothing changes.
func (s *State) WithNominee(component, node string) *State {
	then := *s
	then.answers = nil
	(&tx{s: &then, index: s.Index}).nominate(Nominate{Component: component, Base: s.Replication.At(component).Revision, Node: node})
	return &then
}

// unseat plans the instances of a server and of its databases on a node anew. So nothing waits for that node to stop them.
func (t *tx) unseat(component, node, why string) {
	for _, r := range nodeInstances(t.s, node) {
		if (r.Managed || r.Mirrored) && r.FailoverKey() == component && r.Phase != Lost {
			r.MayRun = false
			t.replan(r, why)
		}
	}
}
