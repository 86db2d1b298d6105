package drills

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const failedDrillRetryDelay = time.Hour // wait this long after a failed restore drill, because a new backup may have repaired the remote by then

// DrillSubject returns the instance of a service whose data a restore drill (a test restore of a backup) restores and tests.
func DrillSubject(s *state.State, system, service string) (state.InstanceSpec, bool) {
	all := slices.DeleteFunc(slices.Clone(s.ServiceInstances(system, service)), func(r state.Instance) bool { return !r.HasSnapshots() || r.IsSaver() })
	if len(all) == 0 {
		return state.InstanceSpec{}, false
	}
	return all[max(slices.IndexFunc(all, func(r state.Instance) bool { return !r.Obsolete }), 0)].InstanceSpec, true
}

// DrillMembers returns the instances that a restore drill starts: one for each dependency of the subject in start order, and then the subject. A
// shared volume is followed by a program that writes to it, with that program's dependencies. Jobs are left out, because the data already has their
// results. unconfined names the services that cannot be isolated from production.
func DrillMembers(s *state.State, subject state.InstanceSpec) (members []state.InstanceSpec, unconfined []string) {
	seen := map[string]bool{}
	var visit func(r state.InstanceSpec)
	visit = func(r state.InstanceSpec) {
		seen[r.Service] = true
		for _, on := range r.DependsOn {
			if d, ok := s.Dependency(on); ok && !seen[d.Service] && !d.IsMirror() {
				visit(d.InstanceSpec)
			}
		}
		switch {
		case !snapshots.Verifiable(r.Spec.Type):
			unconfined = append(unconfined, r.Service)
		case r.Spec.Type != types.Job:
			members = append(members, r)
		}
	}
	visit(subject)
	if writer, ok := writerToStartForVolume(s, subject); ok {
		visit(writer)
	}
	return members, unconfined
}

// ScheduledDrill is the next restore drill of one service from one backup remote.
type ScheduledDrill struct {
	Subject state.InstanceSpec
	Remote  string
	Due     time.Time
}

// ScheduledDrills returns the next restore drill of a service for each remote that stores its backups.
func ScheduledDrills(s *state.State, r state.InstanceSpec, now time.Time) (all []ScheduledDrill) {
	p := s.Policy(r.System, r.Service)
	if p.Drill == 0 || p.NotOffsite {
		return nil
	}
	for name, remote := range s.Remotes.All() {
		if !remote.Writable() {
			continue
		}
		last := s.Drills.At(r.CustodyKey()).Remotes[name].Last
		due := last.At.Add(max(delayUntilNextDrill(p.Drill, last.Verdict), last.Took))
		if last.Verdict == "" || last.At.After(now.Add(p.Drill)) { // A last drill far in the future comes from a wrong clock, and must not block further drills.
			in, _ := s.Intent(r.System, s.Systems.At(r.System).Intent)
			due = slices.MaxFunc([]time.Time{in.At, remote.Since}, time.Time.Compare)
		}
		all = append(all, ScheduledDrill{r, name, due})
	}
	return all
}

func delayUntilNextDrill(every time.Duration, last state.DrillVerdict) time.Duration {
	retry := map[state.DrillVerdict]time.Duration{state.DrillUntried: snapshots.InconclusiveRetryDelay, state.DrillFailed: failedDrillRetryDelay}
	return min(every, cmp.Or(retry[last], every))
}

// HasCopy reports whether the remote has a backup that the drill can restore. A database in a server's WAL chain needs WAL from after the database
// started, which may still be uploading: see snapshots.StartedSince.
func (d ScheduledDrill) HasCopy(s *state.State) bool {
	component := snapshots.BackedUpIn(s, d.Subject.CustodyKey())
	have, ok := s.Offsite.Get(state.OffsiteKey(d.Remote, component))
	if !ok || component == d.Subject.CustodyKey() {
		return ok
	}
	snap, known := s.SnapshotByID(component, have.ID)
	if !known { // State no longer lists the superseded snapshot. Its WAL ends shortly before the time at which it was taken.
		snap.Archive.Until = have.Taken.Add(-snapshots.ArchiveEvery)
	} else if !snap.IsChain() {
		return true
	}
	_, covered := snapshots.EarliestDrillTarget(s, d.Subject, snap.Archive)
	return covered
}

// NextDrill returns the scheduled restore drill that is due first, among those whose remote has a backup to test.
func NextDrill(s *state.State, now time.Time) (next ScheduledDrill, ok bool) {
	for key, p := range s.Policies.All() {
		if p.Drill == 0 {
			continue
		}
		system, service := state.SplitLeaseKey(key)
		r, deployed := DrillSubject(s, system, service)
		if !deployed || !s.Custody.Has(r.CustodyKey()) {
			continue
		}
		for _, d := range ScheduledDrills(s, r, now) {
			if d.HasCopy(s) && (!ok || d.Due.Before(next.Due)) {
				next, ok = d, true
			}
		}
	}
	return next, ok
}

// AfterDrill adds the result d of the running drill to a service's record. It also returns d, whose verdict changes if the data has shrunk. amounts
// has the measured sizes and row counts, and is nil if the snapshot could not be read.
func AfterDrill(record state.Drills, d state.Drill, amounts state.Amounts) (state.Drills, state.Drill) {
	begun := record.Begun
	if amounts != nil && d.Verdict != state.DrillUntried && (!d.Taken.Before(record.Measured) || record.Measured.After(d.At)) {
		record.Latest, record.Measured, record.Peak = amounts, d.Taken, updatePeakDataSizes(record.Peak, amounts)
		if shrink := Shrink(record); shrink != "" && d.Verdict == state.DrillPassed {
			d.Verdict, d.Reason = state.DrillShrunk, shrink
		}
	}
	at := record.Remotes[begun.Remote]
	at.Last = d
	// A drill of a random old backup that passes must not hide that a newer backup has failed its drill.
	if d.Verdict == state.DrillFailed || d.Verdict != state.DrillUntried && (!begun.Random || d.Backup == at.Judged.Backup) {
		at.Judged = d
	}
	if d.Verdict == state.DrillPassed && Shrink(record) == "" && (!begun.Random || !d.Taken.Before(at.Passed.Taken)) {
		at.Passed = d
	}
	remotes := map[string]state.RemoteDrills{}
	maps.Copy(remotes, record.Remotes)
	remotes[begun.Remote] = at
	record.Remotes, record.Begun = remotes, state.BegunDrill{}
	return record, d
}

// writerToStartForVolume returns the program that a drill starts to test a shared volume: the writer of the volume with the fewest dependencies.
func writerToStartForVolume(s *state.State, volume state.InstanceSpec) (writer state.InstanceSpec, found bool) {
	for r := range s.SystemRefs(volume.System) {
		if !r.Obsolete && !r.Job && !r.IsJob() && r.WritesTo(volume) && (!found || len(r.DependsOn) < len(writer.DependsOn)) {
			writer, found = r.InstanceSpec, true
		}
	}
	return writer, found
}
