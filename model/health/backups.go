package health

import (
	"cmp"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// minBackupUploadTime is the time allowed for uploading a snapshot to a backup remote, however often snapshots are scheduled.
const minBackupUploadTime = time.Minute

func (e *problemChecker) checkBackupRemote(r state.Remote) {
	add := func(code Code, since time.Time, hint, format string, args ...any) {
		e.addProblem(Problem{Code: code, Subject: r.Name, Since: since, Hint: hint, Message: fmt.Sprintf(format, args...)})
	}
	if r.Damage.Cause == state.CauseLifecycle {
		add(RemoteDamaged, r.Damage.Since, "isonomia backup check --remote "+r.Name, "backup remote %s will lose backups: %s", r.Name, r.Damage.Message)
	} else if r.Damage.Cause != "" {
		add(RemoteDamaged, r.Damage.Since, remoteFixForCause(r, r.Damage.Cause).nonDestructiveCommand(e.s, r), "backup remote %s is damaged: %s", r.Name, r.Damage.Message)
	}
	if r.LoginCA != "" && r.LoginCA != snapshots.Managers(e.s.Cluster) {
		add(RemoteLoginExposed, time.Time{}, RemoteHint(r, state.CauseLogin), "a manager node that was removed from the cluster still knows the login of remote %s: replace the login at your storage provider, and then give Isonomia the new login", r.Name)
	}
	if !r.Writable() {
		if r.ReadOnly != state.ReadOnlyChosen {
			add(RemoteReadOnly, r.Since, TakeOverHint(r.Name), "%s", WhyReadOnly(r))
		}
		return
	}
	for _, task := range []state.RemoteTask{state.TaskBackup, state.TaskPrune, state.TaskCheck} {
		if f := r.Tasks[task].Failure; f.Cause != "" {
			add(BackupFailing, f.Since, remoteFixForTask(r, task).nonDestructiveCommand(e.s, r), "the last %s on remote %s failed: %s", task, r.Name, f.Message)
			break
		}
	}
	if limit := laterTime(r.Last.At.Add(snapshots.BackupEvery), r.Since).Add(maxSnapshotLateness); e.seen.Now.After(limit) {
		add(BackupTooOld, limit, remoteFixForTask(r, state.TaskBackup).nonDestructiveCommand(e.s, r), "remote %s has no backup%s", r.Name, formatNewerThan(r.Last.At))
	}
}

// WhyReadOnly returns a message that explains why a read-only backup remote gets no backups.
func WhyReadOnly(r state.Remote) string {
	return withReason("backup remote "+r.Name+" is read-only, and gets no backups", map[state.ReadOnlyReason]string{
		state.ReadOnlyRecovered: "this cluster was recovered from a backup, and the original cluster may still be writing to the remote",
		state.ReadOnlyTakenOver: "another cluster has taken it over and now writes its own backups to the remote",
	}[r.ReadOnly])
}

// TakeOverHint returns the command that lets this cluster write to a read-only backup remote.
func TakeOverHint(remote string) string {
	return "isonomia backup remote set " + remote + " --writable"
}

// backupRemoteFix is the command that deals with a failure of a backup remote: a task to run, or else flags for "backup remote set".
// The zero value means that no command is known to help.
type backupRemoteFix struct {
	task     state.RemoteTask
	setFlags string
}

func remoteFixForCause(r state.Remote, cause state.FailureCause) backupRemoteFix {
	switch {
	case cause == state.CauseLogin:
		return backupRemoteFix{setFlags: "--login"}
	case cause == state.CauseKeys:
		return backupRemoteFix{setFlags: "--login --recovery-key-file FILE"}
	case cause == state.CauseFull:
		return backupRemoteFix{task: state.TaskPrune}
	case cause == state.CauseLost && r.Writable():
		return backupRemoteFix{task: state.TaskPruneDamaged}
	case cause == state.CauseDamaged || cause == state.CauseLost:
		return backupRemoteFix{task: state.TaskReadData}
	}
	return backupRemoteFix{}
}

func remoteFixForTask(r state.Remote, task state.RemoteTask) backupRemoteFix {
	cause := r.Tasks[task].Failure.Cause
	if task == state.TaskPrune && cause == state.CauseDamaged { // an unreadable backup record makes every prune fail until the record is deleted
		cause = state.CauseLost
	}
	return cmp.Or(remoteFixForCause(r, cause), backupRemoteFix{task: task})
}

func (f backupRemoteFix) commandLine(r state.Remote) string {
	switch {
	case f.setFlags != "":
		return "isonomia backup remote set " + r.Name + " " + f.setFlags
	case f.task == "":
		return ""
	}
	return "isonomia backup " + map[state.RemoteTask]string{state.TaskBackup: "run", state.TaskPrune: "prune", state.TaskPruneDamaged: "prune --damaged",
		state.TaskCheck: "check", state.TaskReadData: "check --read-data"}[f.task] + " --remote " + r.Name
}

// nonDestructiveCommand adds --dry-run if the command could delete the last copy of a damaged snapshot, most of whose files may still be readable.
func (f backupRemoteFix) nonDestructiveCommand(s *state.State, r state.Remote) string {
	if f.task == state.TaskPruneDamaged && len(s.OnlyOnRemote(r.Name)) > 0 {
		return f.commandLine(r) + " --dry-run"
	}
	return f.commandLine(r)
}

// TaskHint returns the command that fixes the failure of a remote's task, or else the command that repeats the task.
func TaskHint(r state.Remote, task state.RemoteTask) string {
	return remoteFixForTask(r, task).commandLine(r)
}

// RemoteHint returns the command that fixes a remote's failure with the given cause, or "" if there is none.
func RemoteHint(r state.Remote, cause state.FailureCause) string {
	return remoteFixForCause(r, cause).commandLine(r)
}

// OutcomeHint returns the command that fixes the failure of a finished task or, if the task succeeded, the damage to the remote.
// The command never deletes the last copy of a snapshot.
func OutcomeHint(s *state.State, r state.Remote, task state.RemoteTask) string {
	if r.Tasks[task].Failure.Cause != "" {
		return remoteFixForTask(r, task).nonDestructiveCommand(s, r)
	}
	return remoteFixForCause(r, r.Damage.Cause).nonDestructiveCommand(s, r)
}

// checkBackupAge reports each backup remote whose copy of the instance's data is too old, whatever the reason.
func (e *problemChecker) checkBackupAge(r *state.Instance) {
	if !r.HasSnapshots() || r.Obsolete || e.s.Policy(r.System, r.Service).NotOffsite || snapshots.BackedUpIn(e.s, r.CustodyKey()) != r.CustodyKey() {
		return
	}
	for name, remote := range e.s.Remotes.All() {
		have, bad := snapshots.UsableCopy(e.s, name, r.CustodyKey())
		if limit, ok := e.backupDeadline(r, remote, have); ok && remote.Writable() && e.seen.Now.After(limit) {
			message := fmt.Sprintf("backup remote %s has no copy of %s%s", name, r.Service, formatNewerThan(have.Taken))
			if bad != 0 {
				message += fmt.Sprintf(" except for snapshot %d, which cannot be restored", bad)
			}
			if f := remote.Tasks[state.TaskBackup].Failure; f.Cause != state.CauseSource { // a failure message about the backup's source (CauseSource) may reveal the services of other systems
				message = withReason(message, f.Message)
			}
			e.addProblem(Problem{Code: BackupTooOld, System: r.System, Service: r.Service, Subject: name, Since: limit, Hint: TaskHint(remote, state.TaskBackup), Message: message})
		}
	}
}

// backupDeadline returns the time by which a backup remote must have a newer copy of the instance's data. ok is false if there is nothing new to
// copy.
func (e *problemChecker) backupDeadline(r *state.Instance, remote state.Remote, have state.OffsiteCopy) (limit time.Time, ok bool) {
	changed, waiting := r.At, false // the time when data to back up first existed, and whether a snapshot is waiting for upload
	for _, snap := range e.s.ComponentSnapshots(r.CustodyKey()) {
		if snap.Kind().GoesOffsite() && snap.At.After(have.Taken) {
			if waiting = true; snap.At.Before(changed) {
				changed = snap.At
			}
		}
	}
	_, scheduled := snapshots.NextSnapshot(e.s, *r)
	rests := (r.Halted != "" || r.Phase == state.Sleeping) && !scheduled
	if !waiting && (rests && have.ID != "" || !e.s.Custody.Has(r.CustodyKey())) {
		return limit, false
	}
	every := snapshots.AskedInterval(e.s, r.System, r.Service)
	due := laterTime(have.Taken.Add(every), remote.Since)
	if have.ID == "" || r.OnDemand != nil || r.Halted != "" {
		due = laterTime(due, changed)
	}
	return due.Add(min(every+minBackupUploadTime, maxSnapshotLateness)), true
}

func formatNewerThan(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return " newer than " + t.UTC().Format("2006-01-02 15:04 UTC")
}

func laterTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
