// Package drill coordinates restore drills: tests that restore an application from a backup remote and start it isolated from production.
//
// Only the leader opens the remote. It chooses a backup and a node, sends that node an Order, serves it the backup objects that the order names, and
// records the result. The agent of the chosen node restores and runs the services.
//
//	POST /drill          an Order -> lines of Message (from the leader)
//	POST /drill-objects  ids -> frames from the remote (blob stream; to the leader, from the node that drills)
package drill

import (
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Order has everything that a node needs to run a restore drill, taken from the backup's State. It contains secrets, so it is never written to disk.
type Order struct {
	// Whole makes the node test each service as its Member entry says, and continue after a fault. A verification leaves it unset:
	// see InSequence.
	Whole bool `json:",omitempty"`
	// Survey asks the node only for its free resources and the services it cannot run (Report.Room, Report.Refused). It requires Whole.
	Survey bool `json:",omitempty"`
	// AfterSubject is the number of entries in Members that come after the tested service.
	AfterSubject int `json:",omitempty"`
	// AsStream asks the node only to read the tested service's files without storing them, because no node has enough disk space.
	AsStream bool `json:",omitempty"`
	// HandsOver asks for the steps that make the copy of a system, in place of any test. It never leaves the node, and requires Whole.
	HandsOver bool `json:",omitempty"`

	ID      string
	Version int            // the format version of the cluster State
	Cluster state.Cluster  // the cluster's record, without the fields that only managers may see
	Members []Member       // the services to run, each after its dependencies
	Names   []routing.Name // DNS names of all services: some programs do not start if a name does not resolve
	Verify  []string
	Timeout time.Duration
}

// Member is a service that runs in a restore drill.
type Member struct {
	Spec state.InstanceSpec
	// Places has the addresses of the service's production instances, starting with Spec's. Inside the drill, they all lead to this service.
	Places   []Place
	Snapshot state.Snapshot // if the snapshot's ID is empty, the service starts without data
	Keys     [][32]byte     // encryption keys of the snapshot
	Secrets  map[string][]byte
	Target   time.Time `json:",omitzero"`  // the point in time to recover to, if the snapshot is a WAL chain
	Carried  bool      `json:",omitempty"` // the service's data is part of its database server's snapshot

	Addresses state.ContainerAddresses `json:",omitzero"` // as in production

	After    []string      `json:",omitempty"` // services that must be running before this one starts, if they are in the drill
	Visits   []state.Visit `json:",omitempty"` // the HTTP requests that test the service's ingresses
	Verify   []string      `json:",omitempty"`
	Verifier string        `json:",omitempty"` // the service that runs the Verify command; empty if this service's data is not tested

	// The remaining fields are for Order.HandsOver.
	Anonymise []string     `json:",omitempty"`
	Database  DatabaseStep `json:",omitzero"`
	Yields    string       `json:",omitempty"` // the name under which the service's files are handed over at the end
	Selection Selection    `json:",omitempty"` // of those files
}

// Selection says which of a service's files are handed over. No selection has the files of a server that is Dumping or Locating.
type Selection string

// The selections.
const (
	AllFiles Selection = ""
	// WithSQLiteRewritten has all files, but no SQLite database keeps a row that was changed or deleted.
	WithSQLiteRewritten Selection = "rewritten"
	// OnlySQLite has the rewritten databases that the anonymiser has opened for writing.
	OnlySQLite Selection = "sqlite"
)

// DatabaseStep is what a database server does for the copy of a system.
type DatabaseStep struct {
	Step   Stage // Locating, Dumping, Loading, SavingLogins, SettingLogins or Detaching
	Engine state.Engine
	Name   string // the source's server and the copy's find each other's files by it
	// Volumes are the services whose data is being copied. The step fails if it needs files of the server that lie elsewhere.
	Volumes []string `json:",omitempty"`
}

// IsTested reports whether the restore drill reads, counts and verifies this service's data.
func (m Member) IsTested() bool { return m.Verifier != "" }

// InSequence returns the services of a drill order without Whole, set up so that each starts after the previous one, only the main service's data is
// tested, and the last service runs Verify.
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

// Place holds the production addresses at which other services expect to find an instance.
type Place struct {
	Node    string // node name
	DataDir string
	Hosts   []string
	Ports   map[string]int
}

// Subject returns the service that the drill was started for.
func (o Order) Subject() Member { return o.Members[len(o.Members)-1-o.AfterSubject] }

// Packages returns the tree ids of the packages of all services in the restore drill.
func (o Order) Packages() (trees []string) {
	for _, m := range o.Members {
		trees = append(trees, m.Spec.Spec.Packages()...)
	}
	slices.Sort(trees)
	return slices.Compact(trees)
}

// Stage is a phase of a restore drill.
type Stage string

// The phases of a restore drill, in order.
const (
	Preparing Stage = "preparing"
	Fetching  Stage = "fetching"
	Restoring Stage = "restoring"
	Starting  Stage = "starting"
	Verifying Stage = "verifying"
)

// The further phases of an order that hands over.
const (
	Anonymising   Stage = "anonymising in"
	Locating      Stage = "leaving out the files of"
	Dumping       Stage = "dumping"
	Loading       Stage = "loading the dump into"
	SavingLogins  Stage = "creating the logins of"
	SettingLogins Stage = "replacing the logins of"
	// Detaching is SettingLogins for a copy, which also loses its ties to other servers.
	Detaching Stage = "detaching and replacing the logins of"

	DroppingSettings Stage = "leaving out the source's values of the database settings"
	DroppingSQLite   Stage = "leaving out the SQLite databases that the anonymiser has not opened in"
)

// Message reports the progress of a restore drill. The last message carries the Report.
type Message struct {
	Stage       Stage
	What        string
	Done, Total int64
	Report      *Report
}

// Report is the result of a drill on one node. For a Whole order, a pass means only that the drill ran to its end; the leader evaluates the findings.
type Report struct {
	Verdict state.DrillVerdict
	Stage   Stage // the phase in which the drill ended
	Reason  string
	Restore time.Duration // time until all services were healthy
	Amounts state.Amounts // how much data the tested service has
	Omitted []string      // what the restore left out; see activate.Payload.Omit
	NoRoom  bool          `json:",omitempty"` // the drill could not run because the node lacks resources
	Unread  string        `json:",omitempty"` // why a containerized database could not read all of its data

	drills.DrillFindings
	OtherAmounts map[string]state.Amounts `json:",omitempty"` // how much data each of the other tested services has
	Room         drills.DrillRoom         `json:",omitzero"`
	Refused      map[string]string        `json:",omitempty"` // by service name, why the node cannot run that service
}

// Sources returns a reader for the backup objects of one service's snapshots, or for the objects of packages if component is empty.
type Sources func(component string) snapshotstore.Source

// Runner runs a restore drill on this node.
type Runner func(ctx context.Context, o Order, from Sources, tell func(Message)) Report
