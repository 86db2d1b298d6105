// Package drill leads drills: tests in which a service comes back from a remote, cut off from production.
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
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Order is all that a node needs for a drill, from the backup's State. It has secrets, and is never written to a disk.
type Order struct {
	// AfterSubject is how many members follow the subject, which is then a volume. The last of them runs Verify.
	AfterSubject int `json:",omitempty"`
	// AsStream asks only to read the subject's files, because no node has room for them.
	AsStream bool `json:",omitempty"`

	ID      string
	Version int            // of State
	Cluster state.Cluster  // without the managers' part
	Members []Member       // in the order of their start, the subject last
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

// Report is how a drill has ended on a node.
type Report struct {
	Verdict state.DrillVerdict
	Stage   Stage // in which it ended
	Reason  string
	Restore time.Duration // until the subject was healthy
	Amounts state.Amounts
	Omitted []string // see activate.Payload.Omit
	NoRoom  bool     `json:",omitempty"` // that is why it is untried
	Unread  string   `json:",omitempty"` // why a database in an image has not read all its data
}

// Sources returns the remote's objects of a component's snapshots, or for "" those of the packages.
type Sources func(component string) snapshotstore.Source

// Runner carries out an order on this node.
type Runner func(ctx context.Context, o Order, from Sources, tell func(Message)) Report
