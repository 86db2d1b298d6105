package plan

import (
	"cmp"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// newPaths returns InstanceSpec.NewPaths. A path that a service of the system has used is missing because its disk is, so only a
// person's deployment of a new mount may create one. The node knows whether a container has really started with the path.
func (c *composer) newPaths(s *config.Service, node string) (paths []string) {
	if c.in.Adapt || !s.IsContainer() {
		return nil
	}
	for _, m := range nodeMounts(s) {
		mayHaveUsed := func(u pathUser) bool {
			isLeftToNode := u.Node == node && slices.ContainsFunc(u.NewPaths, func(p string) bool { return isWithin(p, m.From) })
			return !u.failed && !isLeftToNode && slices.ContainsFunc(u.mounts, func(o rights.Mount) bool { return o.Within(m.From) })
		}
		if slices.Contains(s.Run.CreatePaths, m.From) && !m.Within(machinePaths...) && !slices.ContainsFunc(c.pathUsers, mayHaveUsed) {
			paths = append(paths, m.From)
		}
	}
	slices.Sort(paths) // a directory comes before those in it
	return slices.Compact(paths)
}

// rivalCreator returns another service that may create the path to which u writes, or "". A new directory belongs to the service
// that starts first, and two services have different ids there unless both use the node's.
func (p *Plan) rivalCreator(u PathUse) string {
	if u.ReadOnly || slices.Contains(rights.NodeOwners(u.Instance.Spec.Launch), u.From) {
		return ""
	}
	idsOf := func(r state.InstanceSpec) string { return cmp.Or(r.Spec.Launch.Container.NetworkOf, r.Service) } // a neighbour has its owner's
	for _, other := range p.Paths {
		if r := other.Instance; r.Node == u.Instance.Node && idsOf(r) != idsOf(u.Instance) && slices.Contains(r.NewPaths, u.From) {
			return r.Service
		}
	}
	return ""
}
