package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// OpensDataAsTheyAre reports whether a person's change starts another image on the data that r's node has in a volume now.
// It does not if they are still to arrive or to be restored, or if a job may convert them first.
func OpensDataAsTheyAre(s *state.State, r state.InstanceSpec, volume state.Bind) bool {
	g, _ := s.Generation(r.System, s.Systems.At(r.System).Generation)
	holder := r
	if volume.Shared != "" {
		holder, _ = wantedOf(s, r.System, volume.Shared)
	}
	held := s.Custody.At(holder.CustodyKey())
	if g.Kind != state.KindDeploy && g.Kind != state.KindRollback || holder.Managed && (held.Node != r.Node || held.Wanted != "") {
		return false
	}
	for o := range s.SystemRefs(r.System) {
		hasOpenedThem := o.Service == r.Service && o.Phase == state.Active && o.Spec.Package == r.Spec.Package && o.Spec.Launch.Binds == r.Spec.Launch.Binds
		mayConvert := o.Job && !o.Obsolete && slices.Contains(o.Spec.Launch.Writes(), volume.Shared)
		if hasOpenedThem || mayConvert {
			return false
		}
	}
	return true
}

// WithVolumes returns the shared volumes of an image, and then its own instance.
func WithVolumes(s *state.State, r state.InstanceSpec) (all []state.InstanceSpec) {
	for _, on := range r.DependsOn {
		if d, ok := s.Dependency(on); ok && d.Spec.Type == types.Volume {
			all = append(all, d.InstanceSpec)
		}
	}
	return append(all, r)
}

// SnapshotBeside returns the snapshot of a component that goes best with snap; the zero value if it has none. Unchanged data
// keep their snapshot, which gets the later time.
func SnapshotBeside(s *state.State, component string, snap state.Snapshot) (best state.Snapshot) {
	if component == snap.CustodyKey() {
		return snap
	}
	for _, x := range s.ComponentSnapshots(component) {
		if !x.Kind().IsStray() && best.At.Before(snap.At) {
			best = x
		}
	}
	return best
}
