package plan

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// BackupEvery is the pace of states without a schedule, of backups in which nothing is new, and of prunes and checks.
const BackupEvery = 24 * time.Hour

const (
	leastTaskPause = 5 * time.Second
	mostGathering  = time.Minute     // snapshots wait at most so long for others, to share a backup
	walGathering   = 2 * time.Minute // the same if only WAL is new
	mostRetryPause = 5 * time.Minute
	mostUpkeepWait = time.Hour // before a failed prune or check is repeated, and between prunes of a full remote
)

// TaskWait returns how long it is until a task on a remote is due. ok is false if only a change of State makes it so.
func TaskWait(s *state.State, r state.Remote, task state.RemoteTask, now time.Time) (wait time.Duration, ok bool) {
	last := r.Tasks[task]
	failed := last.Failure.Cause != ""
	switch {
	case task.Writes() && !r.Writable():
		return 0, false
	case last.Requested > last.Index:
		return 0, true
	case !r.Writable() || task == state.TaskReadData || task == state.TaskPruneDamaged:
		return 0, false
	case r.Revision > last.Index && (failed || task == state.TaskBackup || task == state.TaskCheck && r.Damage.Cause != ""):
		return 0, true
	case task == state.TaskBackup:
		return backupWait(s, r, now), true
	case failed:
		return remaining(retryPause(last.At, last.Failure, mostUpkeepWait), last.At, now), true
	}
	return upkeepWait(r, task, now), true
}

func backupWait(s *state.State, r state.Remote, now time.Time) time.Duration {
	last, pace := r.Tasks[state.TaskBackup], BackupEvery
	for _, p := range s.Policies.Refs("") {
		if p.Every > 0 && !p.NotOffsite {
			pace = min(pace, p.Every)
		}
	}
	newSetup := r.Last.Setup != SetupDigest(s)
	switch {
	case last.Failure.Cause != "":
		return remaining(retryPause(last.At, last.Failure, min(pace/2, mostRetryPause)), last.At, now)
	case newSetup && !deploying(s):
		return remaining(leastTaskPause, last.At, now)
	case newSetup || lacksSnapshots(s, r.Name, false):
		return remaining(min(max(pace/4, leastTaskPause), mostGathering), last.At, now)
	case lacksSnapshots(s, r.Name, true):
		return remaining(walGathering, last.At, now)
	}
	return remaining(BackupEvery, r.Last.At, now)
}

func upkeepWait(r state.Remote, task state.RemoteTask, now time.Time) time.Duration {
	last, backup := r.Tasks[task].At, r.Tasks[state.TaskBackup]
	checked := later(last, r.Tasks[state.TaskReadData].At)
	switch {
	case task == state.TaskPrune && backup.Failure.Cause == state.CauseFull:
		return remaining(mostUpkeepWait, last, now)
	case task == state.TaskPrune && r.Damage.Cause == state.CauseDamaged && last.Before(r.Damage.Since) && r.Tasks[state.TaskCheck].At.After(r.Damage.Since):
		return remaining(leastTaskPause, last, now) // no backup repairs an index
	case task == state.TaskCheck && r.Damage.Cause != "": // a backup may have repaired it
		return remaining(retryPause(checked, r.Damage, BackupEvery), checked, now)
	case last.IsZero():
		last = r.Since
	}
	return remaining(BackupEvery, last, now)
}

// retryPause grows with the time for which something has been wrong.
func retryPause(last time.Time, f state.RemoteFailure, most time.Duration) time.Duration {
	return max(min(last.Sub(f.Since)/2, most), leastTaskPause)
}

// remaining returns how much of d is left. As in passed, a time that lies as far ahead suspends nothing.
func remaining(d time.Duration, since, now time.Time) time.Duration {
	if passed(d, since, now) {
		return 0
	}
	return d - now.Sub(since)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func deploying(s *state.State) bool {
	for name, sys := range s.Systems.Refs("") {
		if in, _ := s.Intent(name, sys.Intent); in.Outcome == state.Running {
			return true
		}
	}
	return false
}

// lacksSnapshots reports whether a backup would have something new. More WAL for a chain counts only with wal.
func lacksSnapshots(s *state.State, remote string, wal bool) bool {
	return slices.ContainsFunc(BackedUp(s, remote), func(component string) bool {
		want, have := CopyOf(BackupSnapshots(s.ComponentSnapshots(component))), s.Offsite.At(state.OffsiteKey(remote, component))
		newest, _ := s.NewestSnapshot(component, nil)
		onlyWAL := newest.Kind() == state.SnapshotRoutine && !have.Taken.Before(newest.Archive.From)
		return want.ID != "" && (!SameSnapshot(want, have) && (wal || !onlyWAL) || want.Verified > have.Verified)
	})
}
