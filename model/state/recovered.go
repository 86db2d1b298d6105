package state

import (
	"fmt"
	"slices"
	"time"
)

// KindRecover is the first intent of a system that came from the backup of another cluster. Its commit also gives custody
// to the snapshots, so no instance ever exists without its data. It had settled there, so it is treated as a repair: a
// failed instance is retried, and holds up no other.
const KindRecover = "recover"

// Transplant says how a model that was written for another cluster is read in this one.
type Transplant struct {
	Backup string `cbor:"1,keyasint"` // id of the backup that it came from
	// Nodes has the names of nodes here, by their names in the model.
	Nodes map[string]string `cbor:"2,keyasint,omitempty"`
	// Attributes are those that operators had given to the old nodes, by the name of a node here that lacks them.
	Attributes map[string]map[string]string `cbor:"3,keyasint,omitempty"`
	Waived     []Waiver                     `cbor:"4,keyasint,omitempty"`
	// Stopped names services that found no node, and must not start when they find one.
	Stopped []string `cbor:"5,keyasint,omitempty"`
}

// Waiver frees a service from its rules of one kind.
type Waiver struct {
	Service string        `cbor:"1,keyasint"`
	Rule    PlacementRule `cbor:"2,keyasint"`
}

// PlacementRule is a kind of rule, as the model calls it.
type PlacementRule string

// Kinds of rule.
const (
	RulePin          PlacementRule = "pin"
	RuleConstraint   PlacementRule = "constraint"
	RuleAntiAffinity PlacementRule = "anti_affinity"
	RuleResources    PlacementRule = "resources"
	RuleMirror       PlacementRule = "mirror"
)

// RecoveredState is a component that a generation of KindRecover brings along.
type RecoveredState struct {
	Component string     `cbor:"1,keyasint"`           // key in State.Custody
	Snapshots []Snapshot `cbor:"2,keyasint,omitempty"` // oldest first; the last one gets custody
	ServerSQL bool       `cbor:"3,keyasint,omitempty"` // see KeepsServerSQL
	// Carrier is set if its data come with that server's, so no snapshot gets custody. Since Version 10.
	Carrier string `cbor:"4,keyasint,omitempty"`
}

// WithRecovered returns a copy of s with these states, to compose the generation that brings them.
func (s *State) WithRecovered(states []RecoveredState, at time.Time) *State {
	then := *s
	addRecovered(&then, states, at)
	return &then
}

// addRecovered begins a take-over without an old node for each state. So a snapshot that does not load gives way to an older one.
func addRecovered(s *State, states []RecoveredState, at time.Time) {
	for _, r := range states {
		if i, listed := slices.BinarySearch(s.Cluster.ServerSQL, r.Component); r.ServerSQL && !listed {
			s.Cluster.ServerSQL = slices.Insert(slices.Clone(s.Cluster.ServerSQL), i, r.Component)
		}
		if r.Carrier != "" { // it gets the node of its carrier, and so does not start empty if that lacks the data
			putCustody(s, r.Component, Custody{Carrier: r.Carrier})
		}
		if len(r.Snapshots) == 0 {
			continue
		}
		for _, snap := range r.Snapshots {
			s.Snapshots = s.Snapshots.Set(snap.Key(), snap)
		}
		last := r.Snapshots[len(r.Snapshots)-1]
		s.Counters = s.Counters.Set(snapshotCounter(r.Component), int(last.Generation))
		if r.Carrier != "" {
			continue
		}
		a := Attempt{Timeline: TakenOver(0, last), Snapshot: last.Generation, First: last.Generation, At: at, Manual: true}
		setCustody(s, r.Component, Custody{Snapshot: last.ID, Timeline: a.Timeline, Attempt: a}, last.At)
	}
}

// IsRecovered reports whether the data came from a backup, and no service has run on them since.
func (c Custody) IsRecovered() bool {
	return c.Node == "" && c.Attempt.Timeline == TakenOver(0, Snapshot{Generation: c.Attempt.First})
}

func isRecovery(s *State, kind string) bool {
	return s.Version >= RecoverVersion && kind == KindRecover
}

// overwrites describes what a recovery would replace; "" = nothing.
func overwrites(s *State, p Pending) string {
	if !isRecovery(s, p.Begin.Kind) {
		return ""
	}
	if s.Systems.Has(p.Begin.System) {
		return fmt.Sprintf("system %s exists", p.Begin.System)
	}
	for _, part := range p.Parts {
		for _, r := range part.Recovered {
			foreign := func(x Snapshot) bool { return x.CustodyKey() != r.Component }
			if system, _, _ := SplitCustodyKey(r.Component); system != p.Begin.System || slices.ContainsFunc(r.Snapshots, foreign) {
				return fmt.Sprintf("the data of %s do not belong to system %s", r.Component, p.Begin.System)
			}
		}
	}
	return ""
}

// recoverSystem stores what a generation of KindRecover has beside its instances.
func recoverSystem(s *State, p Pending) {
	if !isRecovery(s, p.Begin.Kind) {
		return
	}
	sys := s.Systems.At(p.Begin.System)
	sys.Settled = sys.Intent
	s.Systems = s.Systems.Set(sys.Name, sys)
	for _, part := range p.Parts {
		addRecovered(s, part.Recovered, p.Begin.At)
	}
}
