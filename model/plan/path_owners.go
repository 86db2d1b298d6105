package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// hostPathUserIDMode returns whether a container uses the node's or the service's user ids in a host path, as set by the model or by an earlier
// deployment. It returns "" if neither has decided.
func (c *composer) hostPathUserIDMode(s *config.Service, m rights.Mount, node string) string {
	if s.Run.PathOwners != "" {
		return s.Run.PathOwners
	}
	elsewhere := ""
	for _, u := range c.pathUsers {
		i := slices.IndexFunc(u.mounts, func(o rights.Mount) bool { return o.From == m.From })
		if i < 0 {
			i = slices.IndexFunc(u.mounts, func(o rights.Mount) bool { return o.Within(m.From) || m.Within(o.From) })
		}
		if i < 0 || u.Service != s.Name || u.failed {
			continue
		}
		owners := config.OwnersOfService
		if slices.Contains(rights.NodeOwners(u.Spec.Launch), u.mounts[i].From) {
			owners = config.OwnersOfNode
		}
		if u.Node == node {
			return owners
		}
		elsewhere = cmp.Or(elsewhere, owners)
	}
	return elsewhere
}

// pathsWithNodeUserIDs returns the host paths in which a container would use the node's own user ids.
func (c *composer) pathsWithNodeUserIDs(s *config.Service, node string) (paths []string) {
	if !s.IsContainer() {
		return nil
	}
	for _, m := range hostPathMounts(s) {
		allowed := rights.Announced(c.in.State.Nodes.At(node).Attributes).Refusal(rights.Asked{Owners: []string{m.From}}) == ""
		if owners := c.hostPathUserIDMode(s, m, node); owners == config.OwnersOfNode || owners == "" && allowed {
			paths = append(paths, m.From)
		}
	}
	return paths
}

// resolveHostPaths chooses the user ids for an instance's host path mounts, and records the paths that the plan must check or warn about.
func (c *composer) resolveHostPaths(s *config.Service, r *state.InstanceSpec) {
	owners := c.pathsWithNodeUserIDs(s, r.Node)
	r.Spec.Launch.Container.NodeOwners = strings.Join(owners, "\n")
	r.NewPaths = c.hostPathsToCreate(s, r.Node)
	if c.in.Adapt || c.holds == nil || r.Index > 0 {
		return
	}
	var was state.Launch
	if old := c.currentInstance(s.Name, r.Node); old != nil {
		was = old.Spec.Launch
	}
	unused := func(nodes []string) []string {
		return slices.DeleteFunc(slices.Clone(nodes), func(id string) bool { return slices.Contains(c.where[s.Name], id) })
	}
	for _, m := range hostPathMounts(s) {
		sameUser := was.Container.User == r.Spec.Launch.Container.User && slices.Contains(rights.NodeOwners(was), m.From) == slices.Contains(owners, m.From)
		if sameUser && slices.Contains(rights.Mounts(was), m) {
			continue
		}
		if why := rights.Announced(c.in.State.Nodes.At(r.Node).Attributes).Refusal(rights.Of(r.Spec)); why != "" && len(owners) > 0 {
			// Placement lets a service keep its current rights on a node, but the node would refuse to restart the service.
			c.fail(s.Range, fmt.Sprintf("service %q is on %s, which %s", s.Name, c.in.State.NodeName(r.Node), why), "To allow that, run:\n  "+c.commandToAllow(*r))
			return
		}
		if slices.Contains(snapshots.ReadOnlyHostPaths(r.Spec.Launch, c.hostPathsOn(s, r.Node)), m.From) {
			c.note("%s is mounted read-only, so it is in no snapshot or backup, and is lost with its disk", m.From)
		}
		if !m.ReadOnly && !rights.IsDataPath(m.From) && c.hostPathVolumeOf(m.From) == nil {
			c.note("%s is not backed up: %s", m.From, snapshots.WhyNotSavedByDefault(m.From, c.in.Model.IsCompose()))
		}
		use := diff.PathUse{Mount: m, Instance: *r}
		if slices.Contains(nodeSpecificMounts(s), m) {
			if use.Former = unused(c.holds[s.Name].nodes); len(use.Former) == 0 {
				use.Choices = unused(c.candidates(s))
			}
			if !m.ReadOnly && rights.IsDataPath(m.From) && c.hostPathVolumeOf(m.From) == nil {
				c.warnOnce("%s stays on %s, because its data is in the host path %s, which is in no snapshot, so backups fail: %s", s.Name, c.in.nodeNames(c.where[s.Name]), m.From,
					c.inLanguage("use a named volume instead", fmt.Sprintf(`add a service with type = "volume" and host_path = %q`, m.From)))
			} else if !m.ReadOnly {
				c.note("%s stays on %s, because it writes to host paths there", s.Name, c.in.nodeNames(c.where[s.Name]))
			}
		}
		if s.IsContainer() {
			c.paths = append(c.paths, use)
		}
	}
}
