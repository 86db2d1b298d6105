package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Timeline returns the backups of the cluster, and the snapshots, copies and drills of the wanted services, newest first.
func Timeline(s *state.State, wanted func(system, service string) bool) []api.TimelineEntry {
	all := []api.TimelineEntry{}
	add := func(component string, entries ...api.TimelineEntry) {
		system, service, _ := state.SplitCustodyKey(component)
		if !wanted(system, service) {
			return
		}
		for _, e := range entries {
			e.System, e.Service = system, service
			all = append(all, e)
		}
	}
	listed := map[string]bool{} // snapshots with the same content share their verifications
	for _, snap := range s.Snapshots.Refs("") {
		add(snap.CustodyKey(), snapshotTimelineEntry(s, snap))
		for _, v := range []state.Verification{snap.Verification, {Verdict: state.VerdictVerified, At: snap.Proven}} {
			if key := fmt.Sprint(snap.CustodyKey(), snap.ID, v.At.UnixNano()); !v.At.IsZero() && !listed[key] {
				listed[key] = true
				add(snap.CustodyKey(), verificationTimelineEntry(s, snap, v))
			}
		}
	}
	for component, drills := range s.Drills.All() {
		_, service, _ := state.SplitCustodyKey(component)
		add(component, drillTimelineEntries(service, drills)...)
	}
	for name, remote := range s.Remotes.All() {
		all = append(all, backupTimelineEntries(remote)...)
		copies := snapshots.OffsiteCopies(s, name)
		for _, component := range state.SortedKeys(copies) {
			have := copies[component]
			snap, _ := s.SnapshotByID(component, have.ID)
			add(component, api.TimelineEntry{At: have.Uploaded, Kind: api.TimelineOffsite, Result: timelineResultOf(snap.Bad()), Generation: have.Generation, Remote: name,
				Size: snap.Size, Message: fmt.Sprintf("snapshot %d was copied to remote %s", have.Generation, name) + failedVerificationNote(&snap)})
		}
	}
	slices.SortStableFunc(all, func(a, b api.TimelineEntry) int { return b.At.Compare(a.At) })
	return all
}

func timelineResultOf(failed bool) api.TimelineResult {
	if failed {
		return api.TimelineFailed
	}
	return api.TimelineOK
}

func failedVerificationNote(snap *state.Snapshot) string {
	if snap.Bad() {
		return "; a later verification found that the snapshot cannot be restored"
	}
	return ""
}

func snapshotTimelineEntry(s *state.State, snap *state.Snapshot) api.TimelineEntry {
	name := fmt.Sprintf("snapshot %d", snap.Generation)
	if snap.Kind().IsStray() {
		name = "stray " + name
	}
	return api.TimelineEntry{At: snap.At, Kind: api.TimelineSnapshot, Result: timelineResultOf(snap.Bad()), Generation: snap.Generation, Node: s.NodeName(snap.Node),
		Size: snap.Size, Message: strings.TrimSuffix(name+": "+snap.Why, ": ") + failedVerificationNote(snap)}
}

func verificationTimelineEntry(s *state.State, snap *state.Snapshot, v state.Verification) api.TimelineEntry {
	name := fmt.Sprintf("snapshot %d", snap.Generation)
	tried := api.TimelineEntry{At: v.At, Kind: api.TimelineVerification, Result: api.TimelineUnknown, Generation: snap.Generation, Node: s.NodeName(v.Node)}
	switch v.Verdict {
	case state.VerdictVerified:
		tried.Result, tried.Message = api.TimelineOK, name+" can be restored"
	case state.VerdictBad:
		tried.Result, tried.Message = api.TimelineFailed, name+" cannot be restored: "+v.Reason
	case state.VerdictUntried:
		tried.Message = name + " is not verified: " + v.Reason
	case state.VerdictRunning:
		tried.Message = name + " is being verified"
	}
	return tried
}

// backupFailureTextByCause has generic texts that replace the real failure messages, because those may name the services of any system.
var backupFailureTextByCause = map[state.FailureCause]string{
	state.CauseLogin:       "failed: the login was refused",
	state.CauseFull:        "failed: the remote is full",
	state.CauseUnavailable: "failed: the remote is unavailable",
	state.CauseSource:      "is incomplete: the cluster could not read some of its data",
}

func backupTimelineEntries(r state.Remote) (entries []api.TimelineEntry) {
	attempts := slices.Clone(r.Past)
	if last := r.Tasks[state.TaskBackup]; !last.At.IsZero() {
		attempts = append(attempts, state.PastBackup{At: last.At, Cause: last.Failure.Cause})
	}
	for _, b := range attempts {
		outcome := "succeeded"
		if b.Cause != "" {
			outcome = cmp.Or(backupFailureTextByCause[b.Cause], "failed")
		}
		entries = append(entries, api.TimelineEntry{At: b.At, Kind: api.TimelineBackup, Result: timelineResultOf(b.Cause != ""), Remote: r.Name,
			Message: "the backup to remote " + r.Name + " " + outcome})
	}
	return entries
}

func drillTimelineEntries(service string, drills state.Drills) (entries []api.TimelineEntry) {
	add := func(remote string, d state.Drill) {
		if d.Verdict != "" && !slices.ContainsFunc(entries, func(e api.TimelineEntry) bool { return e.Remote == remote && e.At.Equal(d.At) }) {
			entries = append(entries, drillTimelineEntry(service, remote, d))
		}
	}
	for _, name := range state.SortedKeys(drills.Remotes) {
		add(name, drills.Remotes[name].Last)
		add(name, drills.Remotes[name].Judged)
		add(name, drills.Remotes[name].Passed)
	}
	for _, past := range drills.Past {
		add(past.Remote, past.Drill)
	}
	return entries
}

func drillTimelineEntry(service, remote string, d state.Drill) api.TimelineEntry {
	told := api.Drill{Service: service, Remote: remote, Verdict: api.DrillVerdict(d.Verdict), Reason: d.Reason, Generation: d.Generation, Target: d.Target, Node: d.Node,
		RestoreSeconds: d.Restore.Seconds()}
	e := api.TimelineEntry{At: d.At, Kind: api.TimelineDrill, Result: timelineResultOf(d.Verdict != state.DrillPassed), Generation: d.Generation, Node: d.Node,
		Remote: remote, Message: told.String()}
	if d.LeftOut != "" {
		e.Message += "; " + d.LeftOut
	}
	if d.Verdict == state.DrillUntried {
		e.Result = api.TimelineUnknown
	}
	return e
}
