package state

import (
	"fmt"
	"slices"
	"time"
)

// KindRecover marks the first deployment (intent) of a system that is restored from another cluster's backup. Its commit also makes the snapshots
// authoritative, so no instance ever exists without its data. The system worked in the old cluster, so the deployment counts as a repair: a failed
// instance is retried, and blocks no other instance.
const KindRecover = "recover"

// Transplant adapts a model from another cluster's backup to the nodes of this cluster.
type Transplant struct {
	Backup string `cbor:"1,keyasint"` // id of the backup that the model came from
	// Nodes maps the node names in the model to the names of nodes in this cluster.
	Nodes map[string]string `cbor:"2,keyasint,omitempty"`
	// Attributes has the user-defined attributes of the old nodes, by the name of the replacement node that lacks them.
	Attributes map[string]map[string]string `cbor:"3,keyasint,omitempty"`
	Waived     []Waiver                     `cbor:"4,keyasint,omitempty"`
	// Stopped names the services that could not be placed on any node, and must stay stopped even when a node becomes available.
	Stopped []string `cbor:"5,keyasint,omitempty"`
}

// Waiver exempts a recovered service from one kind of placement rule.
type Waiver struct {
	Service string        `cbor:"1,keyasint"`
	Rule    PlacementRule `cbor:"2,keyasint"`
}

// PlacementRule is a kind of placement rule, named as in the model.
type PlacementRule string

// The kinds of placement rule that a recovery from a backup can waive.
const (
	RulePin          PlacementRule = "pin"
	RuleConstraint   PlacementRule = "constraint"
	RuleAntiAffinity PlacementRule = "anti_affinity"
	RuleResources    PlacementRule = "resources"
	RuleMirror       PlacementRule = "mirror"
)

// RecoveredState is a volume or database that a recovery (KindRecover) restores from a backup.
type RecoveredState struct {
	Component string     `cbor:"1,keyasint"`           // the data's key in State.Custody
	Snapshots []Snapshot `cbor:"2,keyasint,omitempty"` // oldest first; the service starts from the last one
	ServerSQL bool       `cbor:"3,keyasint,omitempty"` // the database's SQL scripts keep rights to the whole server: see KeepsServerSQL
	// Carrier is the key of the server whose snapshot includes this data, if any. Snapshots are then not loaded. Since Version 10.
	Carrier string `cbor:"4,keyasint,omitempty"`
	// Files is set for a host path. Since Version 26.
	Files FilesChoice `cbor:"5,keyasint,omitempty"`
}

// FilesChoice says what a recovery does if a host path already has files. It fills an empty path in any case.
type FilesChoice string

// Values of FilesChoice.
const (
	FilesUndecided FilesChoice = "undecided" // the recovery stops until a user chooses
	FilesKeep      FilesChoice = "keep"
	FilesReplace   FilesChoice = "replace"
)

// WithRecovered returns a copy of s that includes the recovered data, for planning the generation that restores it.
func (s *State) WithRecovered(states []RecoveredState, at time.Time) *State {
	then := *s
	addRecoveredData(&then, states, at)
	return &then
}

// addRecoveredData registers each recovered component as a failover without an old node, so that an older snapshot is tried if one fails.
func addRecoveredData(s *State, states []RecoveredState, at time.Time) {
	for _, r := range states {
		if i, listed := slices.BinarySearch(s.Cluster.ServerSQL, r.Component); r.ServerSQL && !listed {
			s.Cluster.ServerSQL = slices.Insert(slices.Clone(s.Cluster.ServerSQL), i, r.Component)
		}
		if r.Carrier != "" { // the database follows its server's node, so it does not start empty if the server lacks its data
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
		a := Attempt{Timeline: TakenOver(0, last), Snapshot: last.Generation, First: last.Generation, At: at, Manual: true, Files: r.Files}
		setCustody(s, r.Component, Custody{Snapshot: last.ID, Timeline: a.Timeline, Attempt: a}, last.At)
	}
}

// IsRecovered reports whether the data came from a backup, and no service has run on it since.
func (c Custody) IsRecovered() bool {
	return c.Node == "" && c.Attempt.Timeline == TakenOver(0, Snapshot{Generation: c.Attempt.First})
}

func isRecoveryFromBackup(s *State, kind string) bool {
	return s.Version >= thirdRelease && kind == KindRecover
}

// describeRecoveryConflict describes the existing system or data that a recovery would overwrite, or returns "".
func describeRecoveryConflict(s *State, p Pending) string {
	if !isRecoveryFromBackup(s, p.Begin.Kind) {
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

// recoverSystem stores the recovered snapshots of a KindRecover generation, and marks its deployment as the last successful one.
func recoverSystem(s *State, p Pending) {
	if !isRecoveryFromBackup(s, p.Begin.Kind) {
		return
	}
	sys := s.Systems.At(p.Begin.System)
	sys.Settled = sys.Intent
	s.Systems = s.Systems.Set(sys.Name, sys)
	for _, part := range p.Parts {
		addRecoveredData(s, part.Recovered, p.Begin.At)
	}
}
