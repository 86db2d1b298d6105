package drills

import (
	"maps"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Doubt is the reason why a backup remote's copy of some data may be impossible to restore. It is empty if no such reason is known.
type Doubt string

// Values of Doubt. They quote no failure, because its text may name the services of other systems.
const (
	DoubtMissing Doubt = "the backups are missing"
	DoubtDamaged Doubt = "the remote is damaged"
	DoubtKeys    Doubt = "the cluster cannot decrypt the backups"
	DoubtDrill   Doubt = "the restore failed"
)

// DoubtAbout returns what speaks against restoring a component (a service's data) from a backup remote.
func DoubtAbout(s *state.State, remote, component string) Doubt {
	r := s.Remotes.At(remote)
	if s.Drills.At(component).Remotes[remote].Judged.Verdict == state.DrillFailed {
		return DoubtDrill
	}
	if r.Damage.Cause == state.CauseDamaged {
		return DoubtDamaged
	}
	latest := r.Tasks[state.TaskBackup] // the task that last looked at the remote knows best whether the backups are there
	if check := r.Tasks[state.TaskCheck]; check.At.After(latest.At) {
		latest = check
	}
	return map[state.FailureCause]Doubt{state.CauseMissing: DoubtMissing, state.CauseKeys: DoubtKeys}[latest.Failure.Cause]
}

// Proof returns the newest passed drill that still shows that a component can be restored. Its remote must have a copy that is not in doubt, and must
// not have been replaced since. The drill has no Verdict if there is none.
func Proof(s *state.State, component string) (proof state.Drill) {
	for name, remote := range s.Remotes.Refs("") {
		passed := s.Drills.At(component).Remotes[name].Passed
		have, _ := snapshots.UsableCopy(s, name, component)
		if have.ID != "" && DoubtAbout(s, name, component) == "" && !passed.At.Before(remote.Since) && passed.At.After(proof.At) {
			proof = passed
		}
	}
	return proof
}

// ForgetLostProofs returns the commands that delete the passed drills of backups which a remote no longer has whole. Such a drill says nothing about
// the backups that have taken their place, so the next drill is due at once.
func ForgetLostProofs(s *state.State, remote string, isWhole func(backup string) bool) (cmds []state.Command) {
	for component, record := range s.Drills.All() {
		at := record.Remotes[remote]
		if at.Passed.Backup == "" || isWhole(at.Passed.Backup) || !s.Custody.Has(component) {
			continue
		}
		for _, d := range []*state.Drill{&at.Last, &at.Judged, &at.Passed} {
			if d.Verdict == state.DrillPassed {
				*d = state.Drill{}
			}
		}
		record.Remotes = maps.Clone(record.Remotes)
		record.Remotes[remote] = at
		cmds = append(cmds, state.RecordDrills{Component: component, Drills: record})
	}
	return cmds
}

// LastFailure returns the newest drill of a component that failed, or found that the data has shrunk, and that no later drill has made up for. The
// drill has no Verdict if there is none.
func LastFailure(s *state.State, component string) (failure state.Drill, remote string) {
	record := s.Drills.At(component)
	for name := range s.Remotes.Refs("") {
		d := record.Remotes[name].Judged
		if d.Verdict != state.DrillFailed && (d.Verdict != state.DrillShrunk || !ReportsShrink(s, component)) {
			continue
		}
		if d.At.After(failure.At) {
			failure, remote = d, name
		}
	}
	return failure, remote
}

// ReportsShrink reports whether users are told that a component's data has shrunk. Data that only the drills of other services restore may be a
// cache, which shrinks normally.
func ReportsShrink(s *state.State, component string) bool {
	return s.PolicyOf(component).Drill > 0 || !s.Drills.At(component).Incidental
}
