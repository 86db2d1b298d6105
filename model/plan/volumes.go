package plan

import (
	"cmp"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func mountedSharedVolumes(named map[string]*config.Service, s *config.Service) (out []localUse) {
	for _, b := range s.Binds() {
		if v := named[b.Shared]; v != nil && !slices.ContainsFunc(out, func(u localUse) bool { return u.target == v }) {
			out = append(out, localUse{service: s, target: v, at: s.Range, reads: !slices.Contains(s.Run.Launch.Writes(), v.Name)})
		}
	}
	return out
}

// resolveVolumes completes the spec of a volume or of its user. An existing volume keeps its first package, because a new package would
// not change the data, but would restart the volume's users.
func (c *composer) resolveVolumes(s *config.Service, sp *state.Spec) {
	if s.Mirrored {
		sp.Launch.Binds = diff.MirroredBinds(sp.Launch.Binds)
	}
	if s.Type != types.Volume {
		return
	}
	for _, old := range c.in.State.ServiceInstances(c.in.System, s.Name) {
		if !old.Obsolete && old.Managed && old.Spec.Type == s.Type && old.Spec.Package != sp.Package {
			if sp.Package = old.Spec.Package; !c.in.Adapt && len(s.Packages) > 0 {
				c.warn("volume %s keeps its data: the files in its package have changed, but they are copied only into a new volume", s.Name)
			}
		}
	}
}

// ImageChange describes a service that gets another image or other mounts, and keeps its data.
type ImageChange struct {
	Old, New state.InstanceSpec
	Node     string // id of the node with the data; empty if the data is only in a snapshot
}

// ImageChanges returns the plan's changes of images and mounts, after which a container might no longer see one of its volumes.
func ImageChanges(p *diff.Plan, s *state.State) (changes []ImageChange) {
	seen := map[string]bool{}
	for _, r := range p.Returns { // A restored service gets back the data that it had with that image, so it needs no check.
		seen[r.Service] = !r.Stays
	}
	for _, r := range p.Added {
		if !r.Spec.Launch.Image || r.Spec.Package == "" || seen[r.Service] {
			continue
		}
		seen[r.Service] = true
		for _, old := range s.LastInstances(r.System, r.Service) {
			if !old.Spec.Launch.Image || old.Spec.Package == "" || old.Index > 0 || old.Spec.Package == r.Spec.Package && old.Spec.Launch == r.Spec.Launch {
				continue
			}
			c := ImageChange{old, r, old.Node}
			if held, ok := s.Custody.Get(old.CustodyKey()); ok {
				c.Node = cmp.Or(held.Node, held.From)
			} else if !s.Nodes.Has(old.Node) {
				continue // the data was lost with its node
			}
			changes = append(changes, c)
		}
	}
	return changes
}

// MayHaveData reports whether a system runs or has left a service that can have data. If not, no plan for it has ImageChanges or Renames.
func MayHaveData(s *state.State, system string) bool {
	for r := range s.SystemRefs(system) {
		if r.Managed || r.Spec.Launch.Image || types.Of(r.Spec.Type).Stateful {
			return true
		}
	}
	for range s.DataRecordsOf(system) {
		return true
	}
	return false
}

// SharedMounts returns the mounts of shared volumes once the plan is carried out, by service.
func SharedMounts(p *diff.Plan, s *state.State) map[string][]state.Bind {
	mounts := map[string][]state.Bind{}
	add := func(r state.InstanceSpec) {
		mounts[r.Service] = slices.DeleteFunc(r.Spec.Launch.Binds.List(), func(b state.Bind) bool { return b.Shared == "" })
	}
	for r := range s.SystemRefs(p.System) {
		if r.Spec.Launch.Binds != "" && !r.Obsolete && !slices.Contains(p.Gone, r.Key) {
			add(r.InstanceSpec)
		}
	}
	for _, r := range p.Added {
		add(r)
	}
	return mounts
}
