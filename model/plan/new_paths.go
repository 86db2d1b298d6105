package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/internal/access"
	"github.com/isonomia-mesh/isonomia/model/rights"
)

// hostPathsToCreate returns the missing host paths that the node may create (InstanceSpec.NewPaths). If a path that the system has used is missing,
// its disk is probably missing. So only a user's deployment of a new mount may create a path. The node knows whether a container has really started
// with it.
func (c *composer) hostPathsToCreate(s *config.Service, node string) (paths []string) {
	if c.in.Adapt || !s.IsContainer() {
		return nil
	}
	for _, m := range hostPathMounts(s) {
		mayHaveUsed := func(u hostPathUser) bool {
			isLeftToNode := u.Node == node && slices.ContainsFunc(u.NewPaths, func(p string) bool { return access.IsWithin(p, m.From) })
			return !u.failed && !isLeftToNode && slices.ContainsFunc(u.mounts, func(o rights.Mount) bool { return o.Within(m.From) })
		}
		if slices.Contains(s.Run.CreatePaths, m.From) && !m.Within(machineInfoPaths...) && !slices.ContainsFunc(c.pathUsers, mayHaveUsed) {
			paths = append(paths, m.From)
		}
	}
	slices.Sort(paths) // so that a directory comes before its subdirectories
	return slices.Compact(paths)
}
