package backup

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Status reports when an instance's data was last snapshotted, verified and copied to each backup remote, and what would be left without its node.
func Status(s *state.State, r state.Instance, now time.Time) api.BackupStatus {
	own := r.CustodyKey()
	component := snapshots.BackedUpIn(s, own)
	newest, _ := s.NewestSnapshot(component, func(snap state.Snapshot) bool { return !snap.Bad() })
	out := api.BackupStatus{System: r.System, Service: r.Service, LastSnapshot: timeOrNil(newest.At), Remotes: []api.OffsiteCopy{}, Survival: survivalOf(s, own)}
	if bad, _ := s.NewestSnapshot(component, state.Snapshot.Bad); bad.Generation > newest.Generation {
		out.BadSnapshot = bad.Generation
	}
	verified, _ := s.NewestSnapshot(component, func(snap state.Snapshot) bool { return !snap.Proven.IsZero() && !snap.Bad() })
	proof := drills.Proof(s, own)
	out.LastVerified = timeOrNil(slices.MaxFunc([]time.Time{verified.Proven, proof.At}, time.Time.Compare))
	if restored := proof.Verdict != "" && proof.Reason == ""; restored { // a restore drill that passed with a Reason only read the files, without restoring them
		out.LastProven, out.RestoreSeconds = timeOrNil(proof.At), secondsPointer(proof.Restore)
	} else if onlyRead := types.HasPlainFiles(verified.Type) && verified.Verification.Reason != ""; !onlyRead && verified.Verification.Verdict == state.VerdictVerified {
		out.RestoreSeconds = secondsPointer(verified.Verification.Took)
	}
	if d, remote := drills.LastFailure(s, own); d.Verdict != "" {
		out.FailedDrill = &api.FailedDrill{Verdict: api.DrillVerdict(d.Verdict), Remote: remote, At: d.At, Message: string(drills.DoubtDrill)}
		if d.Verdict == state.DrillShrunk {
			out.FailedDrill.Message = "the data has shrunk"
		}
	}
	for name, remote := range s.Remotes.Refs("") {
		have, bad := snapshots.UsableCopy(s, name, component)
		doubt := drills.DoubtAbout(s, name, own)
		if have.ID != "" {
			out.Remotes = append(out.Remotes, api.OffsiteCopy{Remote: name, Generation: have.Generation, AgeSeconds: secondsPointer(max(now.Sub(have.Taken), 0)), Bad: bad, Doubt: string(doubt)})
		} else if bad != 0 || remote.Writable() && !s.Policy(r.System, r.Service).NotOffsite {
			out.Remotes = append(out.Remotes, api.OffsiteCopy{Remote: name, Bad: bad})
		}
		if doubt == "" && (out.LastOffsite == nil || have.Taken.After(*out.LastOffsite)) {
			out.LastOffsite = timeOrNil(have.Taken)
		}
	}
	return out
}

// survivalOf returns the best copy of a component (a service's data) that would be left if its node and that node's disk were lost now.
func survivalOf(s *state.State, component string) *api.Survival {
	home, _ := s.Copies(component).Best(func(state.Copy) bool { return true })
	isLeft := func(x state.Copy) bool {
		if x.Remote != "" {
			return (x.Loads() || x.Unlisted) && drills.DoubtAbout(s, x.Remote, component) == ""
		}
		return x.Node != home.Node && (x.InReach && x.Replica.HasAll() || x.Loads())
	}
	best, found := s.Copies(component).Best(isLeft)
	if server := s.Custody.At(component).Server(); server != "" { // the copies of a database's server contain the database
		if whole, ok := s.Copies(server).Best(isLeft); ok && (!found || whole.IsReplica() || whole.At.After(best.At)) {
			best, found = whole, true
		}
	}
	if !found {
		return &api.Survival{}
	}
	out := &api.Survival{Survives: true, Copy: string(best.Kind) + " on " + s.NodeName(best.Node)}
	if best.Remote != "" {
		out.Copy = string(best.Kind) + " on remote " + best.Remote
	}
	if !best.IsReplica() {
		out.AsOf = best.At
	}
	return out
}

// failedRestores counts the volumes and databases whose last restore drill from a remote failed.
func failedRestores(s *state.State, remote string) (n int) {
	for _, r := range ManagedStates(s) {
		if drills.DoubtAbout(s, remote, r.CustodyKey()) == drills.DoubtDrill {
			n++
		}
	}
	return n
}
