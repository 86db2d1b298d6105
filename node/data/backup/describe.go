package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const maxNamesShown = 20

// Describe converts a backup remote to its API form.
func Describe(s *state.State, r state.Remote) api.Remote {
	out := api.Remote{Name: r.Name, URL: r.URL, Keep: r.Keep, Lock: r.Lock, LimitRate: r.Rate, ReadOnly: !r.Writable(), LastBackup: timeOrNil(r.Last.At), Damage: r.Damage.Message}
	out.Traffic, out.TrafficBefore = api.RemoteTraffic(r.Traffic), api.RemoteTraffic(r.TrafficBefore)
	if r.Writable() {
		out.Failure = cmp.Or(r.Tasks[state.TaskBackup].Failure.Message, r.Tasks[state.TaskPrune].Failure.Message, r.Tasks[state.TaskCheck].Failure.Message)
	}
	out.Problem = cmp.Or(out.Failure, out.Damage)
	if n := failedRestores(s, r.Name); n > 0 && out.Problem == "" {
		out.Problem = "the restore of " + countWithNoun(n, "service") + " failed in a drill"
	}
	return out
}

// Outcome returns the result of a remote's task that was requested at the given Raft log index. ended is false until the task has finished.
func Outcome(s *state.State, name string, task state.RemoteTask, requested uint64) (out api.BackupOutcome, ended bool) {
	r, known := s.Remotes.Get(name)
	record := r.Tasks[task]
	out.Name = name
	switch {
	case s.Index < requested:
		return out, false
	case record.Index < requested && task.Writes() && !r.Writable():
		out.Failure, out.Hint = health.WhyReadOnly(r), health.TakeOverHint(name)
	case !known || record.Requested < requested:
		out.Failure = "the remote has been removed"
	case record.Index < requested:
		return out, false
	case record.Failure.Cause != "":
		out.Summary, out.Failure, out.Hint = record.Summary, record.Failure.Message, health.OutcomeHint(s, r, task)
	case !task.Writes() && r.Damage.Cause != "":
		out.Summary, out.Failure, out.Hint = record.Summary, "it is damaged: "+r.Damage.Message, health.OutcomeHint(s, r, task)
	default:
		out.Summary = record.Summary
	}
	return out, true
}

// ManagedStates returns one instance of each deployed service with managed data, sorted by system and service.
func ManagedStates(s *state.State) (all []state.Instance) {
	for system := range s.Systems.Refs("") {
		for r := range s.SystemRefs(system) {
			if r.HasSnapshots() && !r.Obsolete {
				all = append(all, *r)
			}
		}
	}
	return slices.CompactFunc(all, func(a, b state.Instance) bool { return a.CustodyKey() == b.CustodyKey() })
}

// UndeployedStates returns a stand-in instance for each undeployed service whose data belongs in a backup, sorted by system and service.
func UndeployedStates(s *state.State) (all []state.Instance) {
	components := map[string]bool{}
	for name := range s.Remotes.Refs("") {
		for _, component := range snapshots.BackedUp(s, name) {
			components[component] = true
		}
	}
	for _, component := range state.SortedKeys(components) {
		var r state.Instance
		if r.System, r.Service, r.Container = state.SplitCustodyKey(component); s.Custody.Has(component) && len(s.ServiceInstances(r.System, r.Service)) == 0 {
			all = append(all, r)
		}
	}
	return all
}

// List reads the backups on a remote.
func (m *Manager) List(ctx context.Context, name string) ([]api.Backup, error) {
	s := m.cfg.Replica.State()
	remote, err := Named(s, name)
	if err != nil {
		return nil, err
	}
	out, err := m.listBackups(ctx, s, remote)
	if err != nil {
		return nil, &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("remote %s: %v", name, err), Hint: health.RemoteHint(remote, failureCauseOf(err))}
	}
	return out, nil
}

func (m *Manager) listBackups(ctx context.Context, s *state.State, remote state.Remote) ([]api.Backup, error) {
	managers, err := m.cfg.Keys.ManagersKeys(s.Cluster)
	if err != nil {
		return nil, err
	}
	r, err := Open(ctx, remote.RemoteConfig, managers)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	refs, err := r.Backups(ctx)
	if err != nil {
		return nil, err
	}
	out, all := make([]api.Backup, len(refs)), make([]snapshots.StoredBackup, len(refs))
	err = r.forEachBackup(ctx, refs, func(i int, b Backup, damage error) {
		out[i], all[i] = describeBackup(remote.Name, b, damage), summarizeForRetention(b, damage)
	})
	if err != nil || !remote.Writable() {
		return out, err
	}
	if err := r.readFormerSystems(ctx, s, refs, all); err != nil {
		return nil, err
	}
	kept, unrecovered := snapshots.RetainBackups(s, remote, all), snapshots.Unrecovered(s, remote.RemoteConfig, all)
	for i, b := range out {
		out[i].Kept, out[i].Expired, out[i].Unrecovered = string(kept[b.ID]), kept[b.ID] == "", unrecovered[b.ID]
	}
	return out, nil
}

func describeBackup(remote string, b Backup, damage error) api.Backup {
	out := api.Backup{Remote: remote, ID: b.ID, At: b.Time.UTC(), Cluster: b.Cluster, Snapshots: []api.BackupSnapshot{}}
	if damage != nil {
		out.Damage = damage.Error()
	}
	for _, snap := range b.Snapshots {
		out.Snapshots = append(out.Snapshots, api.BackupSnapshot{System: snap.System, Service: snap.Service, Generation: snap.Generation, At: snap.At, Size: snap.Size, Verified: !snap.Proven.IsZero()})
	}
	return out
}

// backupCoverageWarnings returns the warnings shown when a remote becomes writable: which services get no backups, or will be restarted for them.
func backupCoverageWarnings(s *state.State) (warnings []string) {
	const (
		restarted = "a daily snapshot will restart %s. With the setting freeze, a service is only paused; turning offsite off excludes it from backups"
		unmanaged = "not backed up, because they declare no data to manage: %s. If one of these services stores data, give it a volume, or declare its state"
		optedOut  = "not backed up, because offsite is turned off: %s"
		carried   = "these databases are backed up with their server, although offsite is turned off: %s"
	)
	services := map[string][]string{}
	for _, r := range s.Instances.Refs("") {
		p, name := s.Policy(r.System, r.Service), r.System+"/"+r.Service
		switch {
		case r.Obsolete || r.IsMirror() || r.Spec.Type == types.Echo || r.Spec.Type == types.Package:
		case !r.Managed && (r.Spec.HostPath != "" || usesOnlySharedVolumes(slices.Concat(r.Spec.Launch.Binds.List(), query.HostPathMounts(s, r.InstanceSpec)))):
		case !r.Managed:
			services[unmanaged] = append(services[unmanaged], name)
		case p.NotOffsite && snapshots.BackedUpIn(s, r.CustodyKey()) != r.CustodyKey():
			services[carried] = append(services[carried], name)
		case p.NotOffsite:
			services[optedOut] = append(services[optedOut], name)
		case r.Spec.Type == types.Process && p.Every == 0 && !snapshots.MustNotRestart(s, r.InstanceSpec):
			services[restarted] = append(services[restarted], name)
		}
	}
	for _, text := range state.SortedKeys(services) {
		slices.Sort(services[text])
		warnings = append(warnings, fmt.Sprintf(text, joinTruncated(slices.Compact(services[text]), maxNamesShown, ", ")))
	}
	return warnings
}

// usesOnlySharedVolumes reports whether a service writes to shared volumes, which are backed up separately, and has no volume of its own.
func usesOnlySharedVolumes(binds []state.Bind) bool {
	return slices.ContainsFunc(binds, func(b state.Bind) bool { return b.Shared != "" && !b.ReadOnly }) &&
		!slices.ContainsFunc(binds, func(b state.Bind) bool { return b.Own != "" })
}

func timeOrNil(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}

func secondsPointer(d time.Duration) *float64 {
	s := float64(d.Microseconds()) / 1e6
	return &s
}

func countWithNoun(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
