package rpc

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Between the nodes of an application.
var (
	// Cut has a node take its part in a cut. The answers are by the keys of the instances.
	Cut = Call[CutRequest, map[string]CutAnswer]{Pattern: "POST /cut", From: Holders}
	// Meet tells the lead of a cut that a node has reached a step, and returns when all have.
	Meet = Call[MeetRequest, state.Cut]{Pattern: "POST /meet", From: Concerned}
)

// CutRequest describes a cut of the stores of an application.
type CutRequest struct {
	System  string         `json:"system"`
	Service string         `json:"service"` // of the first part, which is the cause of the cut
	Parts   []plan.CutPart `json:"parts"`
	Why     string         `json:"why"`
	Before  uint64         `json:"before"`  // as in state.Snapshot
	Every   time.Duration  `json:"every"`   // of the schedule that asks; 0: none does
	ForAll  bool           `json:"for_all"` // a person has asked for several stores
	Lead    string         `json:"lead"`    // id of a node
	Ticket  string         `json:"ticket"`  // for Meet
}

func (q CutRequest) service() (system, service string) { return q.System, q.Service }

// CutAnswer is the snapshot of one store, or why it has none.
type CutAnswer struct {
	Snapshot state.Snapshot `json:"snapshot"`
	New      bool           `json:"new"`
	Pause    time.Duration  `json:"pause"`
	Left     []string       `json:"left"`
	Failure  string         `json:"failure"`
}

// CutStep is a point at which the nodes of a cut wait for each other.
type CutStep int

// The steps, in order.
const (
	CutWarm   CutStep = 0 // the stores were copied in use
	CutHeld   CutStep = 1 // nothing else works on them
	CutFrozen CutStep = 2 // their writers are paused
	CutMarked CutStep = 3 // archives have recorded their positions
)

// MeetRequest names a step. Apart are the services that do not belong in the cut after all.
type MeetRequest struct {
	Ticket string   `json:"ticket"`
	Step   CutStep  `json:"step"`
	Apart  []string `json:"apart"`
}
