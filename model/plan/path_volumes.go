package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A volume with a host path has no say in placement: it goes where its containers are, which paths.go decides. The instances on that node depend
// on it, so snapshots pause them and restores restart them. Gaining or losing that dependency restarts nothing.

func isHostPath(s *config.Service) bool { return s.HostPath != "" }

// placeHostPaths gives each host path the node of the services that write to it. If they are on several nodes, it prefers the one that it was on.
func (c *composer) placeHostPaths(volumes []*config.Service) {
	for _, v := range volumes {
		var nodes []string
		for _, s := range c.services {
			if s.Run != nil && s.Run.Launch.WritesHostPath(v.HostPath) {
				nodes = append(nodes, c.where[s.Name]...)
			}
		}
		slices.SortFunc(nodes, c.byName)
		if nodes = slices.Compact(nodes); len(nodes) > 1 && v.State.Managed && !v.State.SharedPath && !v.State.NotOffsite && !c.in.Adapt {
			c.warn("services write to %s on %s, but a host path is saved on only one node, so backups will fail: %s", v.HostPath, c.in.nodeNames(nodes), snapshots.OneNodeHint)
		}
		former := append([]string{c.in.home(v)}, c.previous[v.Name]...)
		if len(nodes) == 0 { // its writers are undeployed or wait for a node, and the files can still be saved and restored
			nodes = slices.DeleteFunc(slices.Clone(former), func(id string) bool { return !c.in.State.IsMember(id) || c.in.State.Nodes.At(id).Draining })
		}
		for _, s := range c.services {
			if len(nodes) == 0 && slices.Contains(s.HostPaths, v.Name) { // a new path that is only read
				nodes = c.where[s.Name]
			}
		}
		if i := slices.IndexFunc(former, func(id string) bool { return slices.Contains(nodes, id) }); i >= 0 {
			c.where[v.Name] = []string{former[i]}
		} else if len(nodes) > 0 {
			c.where[v.Name] = nodes[:1]
		}
	}
}

// hostPathVolumeOf returns the volume that saves a host path or excludes it on purpose, or nil.
func (c *composer) hostPathVolumeOf(name string) *config.Service {
	for _, v := range c.services {
		if v.HostPath == name || isHostPath(v) && v.State.Managed && rights.IsWithin(name, v.HostPath) {
			return v
		}
	}
	return nil
}

// hostPathsOn returns the instances of the host paths that a service mounts on a node.
func (c *composer) hostPathsOn(s *config.Service, node string) (volumes []state.InstanceSpec) {
	for _, name := range s.HostPaths {
		if v := c.instance(name, node); v.Key != "" {
			volumes = append(volumes, v)
		}
	}
	return volumes
}

// hostPathOfDependency returns the name of the host path's volume that an entry of r's DependsOn refers to, or "" for any other dependency.
func (c *composer) hostPathOfDependency(r state.InstanceSpec, on string) string {
	if d := c.in.State.Specs.Ref(on); d != nil && d.Spec.HostPath != "" {
		return d.Service
	}
	for _, v := range c.hostPathsOn(c.named[r.Service], r.Node) {
		if v.Key == on {
			return v.Service
		}
	}
	return ""
}

// withSharedHostPathsOnly returns r without its dependencies on the host paths that other does not depend on.
func (c *composer) withSharedHostPathsOnly(r, other state.InstanceSpec) state.InstanceSpec {
	r.DependsOn = slices.DeleteFunc(slices.Clone(r.DependsOn), func(on string) bool {
		name := c.hostPathOfDependency(r, on)
		return name != "" && !slices.ContainsFunc(other.DependsOn, func(theirs string) bool { return c.hostPathOfDependency(other, theirs) == name })
	})
	return r
}

// relinkHostPaths makes the instances of an earlier generation depend on that generation's host paths, which they may have gained or lost since.
func relinkHostPaths(st *state.State, m *config.Model, instances []state.InstanceSpec) {
	for i, r := range instances {
		links := slices.DeleteFunc(slices.Clone(r.DependsOn), func(on string) bool { return st.Specs.At(on).Spec.HostPath != "" })
		for _, v := range instances {
			if s := m.Service(r.Service); v.Spec.HostPath != "" && v.Node == r.Node && s != nil && slices.Contains(s.HostPaths, v.Service) {
				links = append(links, v.Key)
			}
		}
		if slices.Sort(links); !slices.Equal(links, slices.Sorted(slices.Values(r.DependsOn))) {
			instances[i].DependsOn = links
		}
	}
}
