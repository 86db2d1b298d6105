// Package drill leads drills: tests in which an application comes back from a remote, cut off from production.
//
// Only the leader opens the remote. It chooses a backup and a node, sends that node an Order, serves it the objects that
// the order names, and records the result. The node's part is in package agent.
//
//	POST /drill           an Order -> lines of Message   (from the leader)
//	POST /drill-objects   ids -> frames from the remote  (blob stream; to the leader, from the node that drills)
package drill

import (
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Order is all that a node needs for a drill, from the backup's State. It has secrets, and is never written to a disk.
type Order struct {
	// Whole has the node test each member as that says, and go on after a fault. Otherwise see InSequence. Since Version 18 of State.
	Whole bool `json:",omitempty"`
	// Survey asks only for Report.Room and Report.Refused. It needs Whole.
	Survey bool `json:",omitempty"`
	// AfterSubject is how many members follow the subject.
	AfterSubject int `json:",omitempty"`
	// AsStream asks only to read the subject's files, because no node has room for them.
	AsStream bool `json:",omitempty"`

	ID      string
	Version int            // of State
	Cluster state.Cluster  // without the managers' part
	Members []Member       // each behind those that it depends on
	Names   []routing.Name // of all services: some programs do not start if a name is unknown
	Verify  []string
	Timeout time.Duration
}

// Member is a service that runs in a drill.
type Member struct {
	Spec state.InstanceSpec
	// Places are all instances of the service in production, that of Spec first. In the drill each leads to this member.
	Places   []Place
	Snapshot state.Snapshot // without an ID: it starts empty
	Keys     [][32]byte     // of the snapshot
	Secrets  map[string][]byte
	Target   time.Time `json:",omitzero"`  // to which the snapshot, a chain, is recovered
	Carried  bool      `json:",omitempty"` // its data come with its server's

	After    []string      `json:",omitempty"` // services that are up before it starts, if they are members
	Visits   []state.Visit `json:",omitempty"` // of its ingresses
	Verify   []string      `json:",omitempty"`
	Verifier string        `json:",omitempty"` // the member that runs Verify; "": its data are not tested
}

// IsTested reports whether the drill reads, counts and verifies the member's data.
func (m Member) IsTested() bool { return m.Verifier != "" }

// InSequence returns the members of an order that is not Whole: each starts after the one before, only the subject is tested,
// and the last one runs Verify.
func (o Order) InSequence() []Member {
	members := slices.Clone(o.Members)
	last := len(members) - 1
	for i := range last {
		members[i+1].After = []string{members[i].Spec.Service}
	}
	subject := &members[last-o.AfterSubject]
	subject.Verify = o.Verify
	subject.Verifier = members[last].Spec.Service
	return members
}

// Place is where dependents look for an instance.
type Place struct {
	Node    string // name
	DataDir string
	Hosts   []string
	Ports   map[string]int
}

// Subject returns the service that is drilled.
func (o Order) Subject() Member { return o.Members[len(o.Members)-1-o.AfterSubject] }

// Packages returns the tree ids of the members' packages.
func (o Order) Packages() (trees []string) {
	for _, m := range o.Members {
		trees = append(trees, m.Spec.Spec.Packages()...)
	}
	slices.Sort(trees)
	return slices.Compact(trees)
}

// Stage is a part of a drill.
type Stage string

// Stages.
const (
	Preparing Stage = "preparing"
	Fetching  Stage = "fetching"
	Restoring Stage = "restoring"
	Starting  Stage = "starting"
	Verifying Stage = "verifying"
)

// Message tells of a drill's progress. The last one has a Report.
type Message struct {
	Stage       Stage
	What        string
	Done, Total int64
	Report      *Report
}

// Report is how a drill has ended on a node. A Whole order has passed if it came to its end: the leader judges the findings.
type Report struct {
	Verdict state.DrillVerdict
	Stage   Stage // in which it ended
	Reason  string
	Restore time.Duration // until the members were healthy
	Amounts state.Amounts // of the subject
	Omitted []string      // see activate.Payload.Omit
	NoRoom  bool          `json:",omitempty"` // that is why it is untried
	Unread  string        `json:",omitempty"` // why a database in an image has not read all its data

	plan.DrillFindings
	OtherAmounts map[string]state.Amounts `json:",omitempty"` // by service
	Room         plan.DrillRoom           `json:",omitzero"`
	Refused      map[string]string        `json:",omitempty"` // why the node cannot run a member, by service
}

// Sources returns the remote's objects of a component's snapshots, or for "" those of the packages.
type Sources func(component string) snapshotstore.Source

// Runner carries out an order on this node.
type Runner func(ctx context.Context, o Order, from Sources, tell func(Message)) Report
