package rpc

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Calls between the nodes that take a snapshot group (cut) of an application.
var (
	// Cut asks a node to take its snapshots for a snapshot group. The answers are keyed by instance key.
	Cut = Call[CutRequest, map[string]CutAnswer]{Pattern: "POST /cut", From: Holders}
	// Meet is a barrier: it tells the coordinator of a snapshot group that the caller has reached a step, and returns when all nodes have.
	Meet = Call[MeetRequest, state.Cut]{Pattern: "POST /meet", From: Concerned}
)

// CutRequest describes a snapshot group: snapshots of an application's volumes and databases, taken at the same moment.
type CutRequest struct {
	System  string              `json:"system"`
	Service string              `json:"service"` // the service that triggered the snapshot group, which is that of Parts[0]
	Parts   []snapshots.CutPart `json:"parts"`
	Why     string              `json:"why"`
	Before  uint64              `json:"before"`  // the deployment generation that the snapshots precede; see state.Snapshot.Before
	Every   time.Duration       `json:"every"`   // interval of the schedule that requested the snapshot group; 0 if no schedule did
	ForAll  bool                `json:"for_all"` // a user has asked for several volumes or databases
	Lead    string              `json:"lead"`    // id of the coordinating node
	Ticket  string              `json:"ticket"`  // identifies this snapshot group in Meet calls
}

func (q CutRequest) service() (system, service string) { return q.System, q.Service }

// CutAnswer is the snapshot of one volume or database, or the reason why it failed.
type CutAnswer struct {
	Snapshot state.Snapshot `json:"snapshot"`
	New      bool           `json:"new"`
	Pause    time.Duration  `json:"pause"`
	Left     []string       `json:"left"`
	Failure  string         `json:"failure"`
}

// CutStep is a barrier at which the nodes of a snapshot group wait for each other.
type CutStep int

// The steps of a snapshot group, in order.
const (
	CutWarm   CutStep = 0 // a preliminary copy of the data was made while it was in use
	CutHeld   CutStep = 1 // no other operation works on the data
	CutFrozen CutStep = 2 // the programs that write the data are paused
	CutMarked CutStep = 3 // the databases have recorded their current positions in their log archives
)

// MeetRequest names the step that the caller has reached. Apart lists the services that turn out not to belong in the snapshot group.
type MeetRequest struct {
	Ticket string   `json:"ticket"`
	Step   CutStep  `json:"step"`
	Apart  []string `json:"apart"`
}
