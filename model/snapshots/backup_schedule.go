package snapshots

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// BackupEvery is the default interval of backups, of snapshots for services without a schedule, and of pruning and checking a remote.
const BackupEvery = 24 * time.Hour

const (
	minRemoteTaskInterval    = 5 * time.Second
	maxSnapshotBatchWindow   = time.Minute     // new snapshots wait at most this long, so that several share one backup
	WALBatchWindow           = 2 * time.Minute // how long new write-ahead log (WAL) waits for a backup, if nothing else is new
	maxBackupRetryDelay      = 5 * time.Minute
	maxMaintenanceRetryDelay = time.Hour // the longest delay before a failed prune or check is retried, and the interval of prunes on a full remote
)

// TaskWait returns the time until a task on a backup remote is due. ok is false if the task only becomes due through a change of State.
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
	case task == state.TaskBackup:
		return max(timeUntilBackup(s, r, now), timeUntilFirstSnapshots(s, r, now)), true
	case r.Revision > last.Index && (failed || task == state.TaskCheck && r.Damage.Cause != ""):
		return 0, true
	case failed:
		return remainingWait(retryDelayAfterFailure(last.At, last.Failure, maxMaintenanceRetryDelay), last.At, now), true
	}
	return timeUntilPruneOrCheck(r, task, now), true
}

// shortestBackupInterval returns the shortest snapshot interval of any data that is backed up.
func shortestBackupInterval(s *state.State) time.Duration {
	shortest := BackupEvery
	for _, p := range s.Policies.Refs("") {
		if p.Every > 0 && !p.NotOffsite {
			shortest = min(shortest, p.Every)
		}
	}
	return shortest
}

// timeUntilFirstSnapshots returns how long an automatic backup waits for new data to get a snapshot, without which the backup would fail. Other data
// that is ready for upload waits no longer than its schedule allows.
func timeUntilFirstSnapshots(s *state.State, r state.Remote, now time.Time) (wait time.Duration) {
	for _, component := range ownedByNodes(s, r.Name) {
		if due, isAwaited := firstSnapshotDue(s, component); isAwaited && !s.Nodes.At(s.Custody.At(component).Node).Down {
			if left := due.Add(minSnapshotGrace).Sub(now); left <= firstInterruptingSnapshotDelay+minSnapshotGrace { // otherwise a clock is wrong
				wait = max(wait, left)
			}
		}
	}
	if wait == 0 || !hasSnapshotsToUpload(s, r.Name, true) {
		return wait
	}
	longest := shortestBackupInterval(s)
	if !hasSnapshotsToUpload(s, r.Name, false) {
		longest = WALBatchWindow
	}
	return min(wait, remainingWait(longest, query.LaterTime(r.Tasks[state.TaskBackup].At, r.Since), now))
}

func timeUntilBackup(s *state.State, r state.Remote, now time.Time) time.Duration {
	last, pace := r.Tasks[state.TaskBackup], shortestBackupInterval(s)
	newSetup := r.Last.Setup != SetupDigest(s)
	switch {
	case r.Revision > last.Index:
		return 0
	case last.Failure.Cause != "":
		return remainingWait(retryDelayAfterFailure(last.At, last.Failure, min(pace/2, maxBackupRetryDelay)), last.At, now)
	case newSetup && !isAnySystemDeploying(s):
		return remainingWait(minRemoteTaskInterval, last.At, now)
	case newSetup || hasSnapshotsToUpload(s, r.Name, false) || len(AwaitFinalSnapshot(s, r.Name)) > 0:
		return remainingWait(min(max(pace/4, minRemoteTaskInterval), maxSnapshotBatchWindow), last.At, now)
	case hasSnapshotsToUpload(s, r.Name, true):
		return remainingWait(WALBatchWindow, last.At, now)
	}
	return remainingWait(BackupEvery, r.Last.At, now)
}

func timeUntilPruneOrCheck(r state.Remote, task state.RemoteTask, now time.Time) time.Duration {
	last, backup := r.Tasks[task].At, r.Tasks[state.TaskBackup]
	checked := query.LaterTime(last, r.Tasks[state.TaskReadData].At)
	switch {
	case task == state.TaskPrune && backup.Failure.Cause == state.CauseFull:
		return remainingWait(maxMaintenanceRetryDelay, last, now)
	case task == state.TaskPrune && r.Damage.Cause == state.CauseDamaged && last.Before(r.Damage.Since) && r.Tasks[state.TaskCheck].At.After(r.Damage.Since):
		return remainingWait(minRemoteTaskInterval, last, now) // a prune repairs a damaged index, which no backup does
	case task == state.TaskCheck && r.Damage.Cause != "": // Check again, because a backup may have repaired the damage.
		return remainingWait(retryDelayAfterFailure(checked, r.Damage, BackupEvery), checked, now)
	case last.IsZero():
		last = r.Since
	}
	return remainingWait(BackupEvery, last, now)
}

// retryDelayAfterFailure returns half of the time for which a task has been failing, but at least minRemoteTaskInterval, and otherwise no more than most.
func retryDelayAfterFailure(last time.Time, f state.RemoteFailure, most time.Duration) time.Duration {
	return max(min(last.Sub(f.Since)/2, most), minRemoteTaskInterval)
}

// remainingWait returns how much of d is left after since. As in hasElapsed, a since that lies d or more in the future causes no wait.
func remainingWait(d time.Duration, since, now time.Time) time.Duration {
	if hasElapsed(d, since, now) {
		return 0
	}
	return d - now.Sub(since)
}

func isAnySystemDeploying(s *state.State) bool {
	for name, sys := range s.Systems.Refs("") {
		if in, _ := s.Intent(name, sys.Intent); in.Outcome == state.Running {
			return true
		}
	}
	return false
}

// hasSnapshotsToUpload reports whether a backup would upload a new snapshot. If wal is false, additional WAL of a chain does not count.
func hasSnapshotsToUpload(s *state.State, remote string, wal bool) bool {
	return slices.ContainsFunc(BackedUp(s, remote), func(component string) bool {
		want, have := CopyOf(BackupSnapshots(s.ComponentSnapshots(component))), s.Offsite.At(state.OffsiteKey(remote, component))
		newest, _ := s.NewestSnapshot(component, nil)
		onlyWAL := newest.Kind() == state.SnapshotRoutine && !have.Taken.Before(newest.Archive.From)
		return want.ID != "" && (!SameSnapshot(want, have) && (wal || !onlyWAL) || want.Verified > have.Verified)
	})
}
