package health

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// leastUploadTime is what a snapshot gets to reach a remote, however short its schedule is.
const leastUploadTime = time.Minute

func (e *examination) checkRemote(r state.Remote) {
	add := func(code Code, since time.Time, hint, format string, args ...any) {
		e.add(Problem{Code: code, Subject: r.Name, Since: since, Hint: HarmlessHint(e.s, r, hint), Message: fmt.Sprintf(format, args...)})
	}
	if r.Damage.Cause == state.CauseLifecycle {
		add(RemoteDamaged, r.Damage.Since, "isonomia backup check --remote "+r.Name, "backup remote %s will lose backups: %s", r.Name, r.Damage.Message)
	} else if r.Damage.Cause != "" {
		add(RemoteDamaged, r.Damage.Since, RemoteHint(r, r.Damage.Cause), "backup remote %s is damaged: %s", r.Name, r.Damage.Message)
	}
	if r.LoginCA != "" && r.LoginCA != plan.Managers(e.s.Cluster) {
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
			add(BackupFailing, f.Since, TaskHint(r, task), "the last %s on remote %s failed: %s", task, r.Name, f.Message)
			break
		}
	}
	if limit := latest(r.Last.At.Add(plan.BackupEvery), r.Since).Add(mostLateness); e.seen.Now.After(limit) {
		add(BackupTooOld, limit, TaskHint(r, state.TaskBackup), "remote %s has no backup%s", r.Name, newerThan(r.Last.At))
	}
}

// WhyReadOnly says that a remote gets no backups, and why.
func WhyReadOnly(r state.Remote) string {
	return withReason("backup remote "+r.Name+" is read-only, and gets no backups", map[state.ReadOnlyReason]string{
		state.ReadOnlyRecovered: "this cluster was recovered from a backup, and the original cluster may still be writing to the remote",
		state.ReadOnlyTakenOver: "another cluster has taken it over and now writes its own backups to the remote",
	}[r.ReadOnly])
}

// TakeOverHint returns the command that makes this cluster a remote's writer.
func TakeOverHint(remote string) string {
	return "isonomia backup remote set " + remote + " --writable"
}

// TaskHint returns the command that ends the failure of a task, or else repeats the task.
func TaskHint(r state.Remote, task state.RemoteTask) string {
	cause := r.Tasks[task].Failure.Cause
	if task == state.TaskPrune && cause == state.CauseDamaged { // an unreadable record stops it
		cause = state.CauseLost
	}
	if hint := RemoteHint(r, cause); hint != "" {
		return hint
	}
	return "isonomia backup " + map[state.RemoteTask]string{state.TaskBackup: "run", state.TaskPrune: "prune", state.TaskPruneDamaged: "prune --damaged",
		state.TaskCheck: "check", state.TaskReadData: "check --read-data"}[task] + " --remote " + r.Name
}

// RemoteHint returns the command that deals with a cause; "" if there is none.
func RemoteHint(r state.Remote, cause state.FailureCause) string {
	set := "isonomia backup remote set " + r.Name
	switch {
	case cause == state.CauseLogin:
		return set + " --login"
	case cause == state.CauseKeys:
		return set + " --login --recovery-key-file FILE"
	case cause == state.CauseFull:
		return "isonomia backup prune --remote " + r.Name
	case cause == state.CauseLost && r.Writable():
		return pruneDamagedHint(r)
	case cause == state.CauseDamaged || cause == state.CauseLost:
		return "isonomia backup check --read-data --remote " + r.Name
	}
	return ""
}

// HarmlessHint returns a hint for a remote in a form that gives up no last copy. Most files of a damaged snapshot can still be read.
func HarmlessHint(s *state.State, r state.Remote, hint string) string {
	if hint == pruneDamagedHint(r) && len(s.OnlyOnRemote(r.Name)) > 0 {
		return hint + " --dry-run"
	}
	return hint
}

func pruneDamagedHint(r state.Remote) string {
	return "isonomia backup prune --damaged --remote " + r.Name
}

// checkOffsite goes by the age of the data on each remote, whatever the reason for it is.
func (e *examination) checkOffsite(r *state.Instance) {
	if !r.HasSnapshots() || r.Obsolete || e.s.Policy(r.System, r.Service).NotOffsite || plan.BackedUpIn(e.s, r.CustodyKey()) != r.CustodyKey() {
		return
	}
	for name, remote := range e.s.Remotes.All() {
		have, bad := plan.UsableCopy(e.s, name, r.CustodyKey())
		if limit, ok := e.offsiteLimit(r, remote, have); ok && remote.Writable() && e.seen.Now.After(limit) {
			message := fmt.Sprintf("backup remote %s has no copy of %s%s", name, r.Service, newerThan(have.Taken))
			if bad != 0 {
				message += fmt.Sprintf(" except for snapshot %d, which cannot be restored", bad)
			}
			if f := remote.Tasks[state.TaskBackup].Failure; f.Cause != state.CauseSource { // that may name other systems' services
				message = withReason(message, f.Message)
			}
			e.add(Problem{Code: BackupTooOld, System: r.System, Service: r.Service, Subject: name, Since: limit, Hint: TaskHint(remote, state.TaskBackup), Message: message})
		}
	}
}

// offsiteLimit returns when a remote must have a newer copy of a state. ok is false if there can be none.
func (e *examination) offsiteLimit(r *state.Instance, remote state.Remote, have state.OffsiteCopy) (limit time.Time, ok bool) {
	changed, waiting := r.At, false // since when there have surely been data to copy; whether a snapshot has some
	for _, snap := range e.s.ComponentSnapshots(r.CustodyKey()) {
		if snap.Kind().GoesOffsite() && snap.At.After(have.Taken) {
			if waiting = true; snap.At.Before(changed) {
				changed = snap.At
			}
		}
	}
	_, scheduled := plan.NextSnapshot(e.s, *r)
	rests := (r.Halted != "" || r.Phase == state.Sleeping) && !scheduled
	if !waiting && (rests && have.ID != "" || !e.s.Custody.Has(r.CustodyKey())) {
		return limit, false
	}
	every := plan.AskedInterval(e.s, r.System, r.Service)
	due := latest(have.Taken.Add(every), remote.Since)
	if have.ID == "" || r.OnDemand != nil || r.Halted != "" {
		due = latest(due, changed)
	}
	return due.Add(min(every+leastUploadTime, mostLateness)), true
}

func newerThan(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return " newer than " + t.UTC().Format("2006-01-02 15:04 UTC")
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
