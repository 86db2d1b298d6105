package reconcile

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file resolves a user's request against all names that a service's data has had, for example before a rename. See state.DataSet.

// PresentService returns the current name of the service whose data the user refers to by a current or former name.
func PresentService(s *state.State, system, service string) string {
	set, _ := s.DataSetCalled(system, service)
	if r, deployed := s.DeployedHolder(set); deployed {
		return r.Service
	}
	return service
}

// SnapshotInHistory returns the snapshot with the given number, or the newest for 0, under any name that the service's data has had. Snapshots of the
// named service are preferred, because before CopiesVersion each name had its own numbering.
func SnapshotInHistory(s *state.State, system, service string, generation uint64) (state.Snapshot, bool) {
	set, _ := s.DataSetCalled(system, service)
	if generation == 0 {
		return newestSnapshotInHistory(s, set, func(x state.Snapshot) bool { return x.Kind().CanBeNewest() })
	}
	if named, ok := newestSnapshotInHistory(s, set, func(x state.Snapshot) bool { return x.Generation == generation && x.Service == service }); ok {
		return named, true
	}
	return newestSnapshotInHistory(s, set, func(x state.Snapshot) bool { return x.Generation == generation })
}

func newestSnapshotInHistory(s *state.State, set state.DataSet, such func(state.Snapshot) bool) (state.Snapshot, bool) {
	all := slices.DeleteFunc(s.History(set), func(x state.Snapshot) bool { return !such(x) })
	if len(all) == 0 {
		return state.Snapshot{}, false
	}
	return slices.MaxFunc(all, snapshots.CompareInHistory), true
}

// FormerSource returns the snapshot that a restore request selects, if it was taken under a former name of the service. The caller must then copy the
// snapshot to r, the instance that has the data now.
func FormerSource(s *state.State, req RestoreRequest) (source state.Snapshot, r state.Instance, ok bool) {
	set, _ := s.DataSetCalled(req.System, req.Service)
	r, deployed := s.DeployedHolder(set)
	if !deployed || s.ConversionSource(r.InstanceSpec) != "" {
		return source, r, false
	}
	held := s.Custody.At(r.CustodyKey())
	withinReach := s.IsMember(held.Node) && !s.Nodes.At(held.Node).Down || s.Copies(r.CustodyKey()).Reaches(held.Snapshot)
	switch {
	case req.Generation != 0:
		source, ok = SnapshotInHistory(s, req.System, req.Service, req.Generation)
	case withinReach && !req.TakeOver:
		source, ok = newestSnapshotInHistory(s, set, func(x state.Snapshot) bool { return x.Kind().RestoredByDefault() })
		ok = ok && !source.Bad()
	case !withinReach && state.Heir(s, r.CustodyKey()).Node == "":
		source, ok = newestSnapshotInHistory(s, set, func(x state.Snapshot) bool {
			return x.Kind().RestoredByDefault() && !x.Bad() && state.HeldByOther(s, s.WithBackup(x), "")
		})
	}
	return s.WithBackup(source), r, ok && source.CustodyKey() != r.CustodyKey()
}

// WithCopy returns a copy of s in which the FormerSource snapshot also exists under r's name, so that its restore can be planned.
func WithCopy(s *state.State, source state.Snapshot, r state.Instance) *state.State {
	source.Service, source.Container = r.Service, r.Container
	then := *s
	then.Snapshots = s.Snapshots.Set(source.Key(), source)
	return &then
}
