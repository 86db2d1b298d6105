package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	retryFailedDrill = time.Hour // a backup may have repaired the remote by then
	// otherDrillNodes is how many nodes may try a drill before the service's own.
	otherDrillNodes = 2
)

// DrillSubject returns the instance of a service whose state a drill restores.
func DrillSubject(s *state.State, system, service string) (state.InstanceSpec, bool) {
	all := slices.DeleteFunc(slices.Clone(s.ServiceInstances(system, service)), func(r state.Instance) bool { return !r.HasSnapshots() || r.IsSaver() })
	if len(all) == 0 {
		return state.InstanceSpec{}, false
	}
	return all[max(slices.IndexFunc(all, func(r state.Instance) bool { return !r.Obsolete }), 0)].InstanceSpec, true
}

// DrillMembers returns one instance of each service that the subject depends on, in the order of their start, and the
// subject last. A shared volume is followed by a program that writes to it, likewise.
// Jobs have done their work on the data already. unconfined names the services that a drill cannot start.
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
		case !Verifiable(r.Spec.Type):
			unconfined = append(unconfined, r.Service)
		case r.Spec.Type != types.Job:
			members = append(members, r)
		}
	}
	visit(subject)
	if writer, ok := drillWriter(s, subject); ok {
		visit(writer)
	}
	return members, unconfined
}

// WhyNoDrill returns why a node cannot drill members, which are instances of the State then; "" if it may try. A worker
// gets only the data and secrets of services that it ran then and runs now.
func WhyNoDrill(s, then *state.State, members []state.InstanceSpec, n state.Node) string {
	if n.Down || n.Left || n.Removed {
		return "the node is down"
	}
	trust := TrustIn(config.ParseKnown, s)
	for _, r := range members {
		if couldReadThen := n.Server || r.Node == n.ID; !couldReadThen || !trust.Allows(n.ID, r.CustodyKey(), HoldTestRestore) {
			return fmt.Sprintf("the node is a worker, and is not allowed to receive the data and secrets of %s", r.Service)
		}
		if arch := then.Nodes.At(r.Node).Attributes[state.AttrArch]; (types.Runs(r.Spec.Type) || r.IsImageServer()) && arch != "" && arch != n.Attributes[state.AttrArch] {
			return fmt.Sprintf("%s needs the CPU architecture %s", r.Service, arch)
		}
	}
	return n.TakesNothingNew()
}

// DrillNodes returns the ids of the nodes that try a drill, in order: those that seem best equipped, and then home.
func DrillNodes(s, then *state.State, members []state.InstanceSpec, home string) []string {
	var others []string
	lacks := map[string]int{}
	for id, n := range s.Nodes.All() {
		if id == home || n.Draining || WhyNoDrill(s, then, members, n) != "" {
			continue
		}
		others = append(others, id)
		for _, r := range members {
			if !r.IsImageServer() && !announces(n, state.AttrModules, r.Spec.Type) || (r.Spec.Launch.Image || r.Spec.Launch.Nix) && n.Attributes[state.AttrImages] == "no" ||
				r.Spec.Launch.Container.Enabled && !n.RunsContainers() {
				lacks[id]++
			}
		}
	}
	slices.SortFunc(others, func(a, b string) int { return cmp.Or(lacks[a]-lacks[b], cmp.Compare(s.NodeName(a), s.NodeName(b))) })
	others = others[:min(len(others), otherDrillNodes)]
	if n, ok := s.Nodes.Get(home); ok && WhyNoDrill(s, then, members, n) == "" {
		return append(others, home)
	}
	return others
}

// ScheduledDrill is the next drill of a service from a remote.
type ScheduledDrill struct {
	Subject state.InstanceSpec
	Remote  string
	Due     time.Time
}

// ScheduledDrills returns the next drill of a service from each remote that gets its backups.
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
		due := last.At.Add(max(drillPause(p.Drill, last.Verdict), last.Took))
		if last.Verdict == "" || last.At.After(now.Add(p.Drill)) { // a clock that was wrong once suspends nothing
			in, _ := s.Intent(r.System, s.Systems.At(r.System).Intent)
			due = slices.MaxFunc([]time.Time{in.At, remote.Since}, time.Time.Compare)
		}
		all = append(all, ScheduledDrill{r, name, due})
	}
	return all
}

func drillPause(every time.Duration, last state.DrillVerdict) time.Duration {
	retry := map[state.DrillVerdict]time.Duration{state.DrillUntried: retryUntried, state.DrillFailed: retryFailedDrill}
	return min(every, cmp.Or(retry[last], every))
}

// HasCopy reports whether the remote has something to drill. A database in a server's chain needs WAL from after its start,
// which is on its way: see StartedSince.
func (d ScheduledDrill) HasCopy(s *state.State) bool {
	component := BackedUpIn(s, d.Subject.CustodyKey())
	have, ok := s.Offsite.Get(state.OffsiteKey(d.Remote, component))
	if !ok || component == d.Subject.CustodyKey() {
		return ok
	}
	snap, known := s.SnapshotByID(component, have.ID)
	if !known { // it is superseded, and was cut a little before it was taken
		snap.Archive.Until = have.Taken.Add(-ArchiveEvery)
	} else if !snap.IsChain() {
		return true
	}
	_, covered := EarliestDrillTarget(s, d.Subject, snap.Archive)
	return covered
}

// NextDrill returns the scheduled drill that is due first, of those whose remote has a copy.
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

// AfterDrill returns the record with the result of its begun drill, and that result once its amounts have been compared.
// amounts is nil if the snapshot could not be read.
func AfterDrill(record state.Drills, d state.Drill, amounts state.Amounts) (state.Drills, state.Drill) {
	begun := record.Begun
	if amounts != nil && d.Verdict != state.DrillUntried && (!d.Taken.Before(record.Measured) || record.Measured.After(d.At)) {
		record.Latest, record.Measured, record.Peak = amounts, d.Taken, raised(record.Peak, amounts)
		if shrink := Shrink(record); shrink != "" && d.Verdict == state.DrillPassed {
			d.Verdict, d.Reason = state.DrillShrunk, shrink
		}
	}
	at := record.Remotes[begun.Remote]
	at.Last = d
	// An old backup that works says nothing about a newer one that failed.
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
