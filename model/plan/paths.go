package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A path of the node to which a service writes has data that no other node has. So the services that mount it start on one
// node, and stay there.

// machinePaths have sockets and facts of a machine, and no data.
var machinePaths = []string{"/dev", "/proc", "/sys", "/run", "/var/run", "/etc/localtime", "/etc/timezone"}

func nodeMounts(s *config.Service) []rights.Mount {
	if s.Run == nil || s.Run.Launch.Mounts == "" {
		return nil
	}
	return rights.Mounts(s.Run.Launch)
}

// localMounts returns the mounts whose files differ from node to node.
func localMounts(s *config.Service) []rights.Mount {
	return slices.DeleteFunc(nodeMounts(s), func(m rights.Mount) bool {
		return m.From == "/" || m.Within(machinePaths...) || m.Within(s.Run.SharedPaths...)
	})
}

// dataPath returns the first of those to which a service writes; "" if there is none.
func dataPath(s *config.Service) string {
	for _, m := range localMounts(s) {
		if !m.ReadOnly {
			return m.From
		}
	}
	return ""
}

// refusePathsBeside refuses the services that would tie a mirror to one node, and reports whether there are any.
func (c *composer) refusePathsBeside(disk *config.Service) bool {
	tied := servicesWhere(c.services, func(s *config.Service) bool {
		return dataPath(s) != "" && (s.Mirrored || slices.Contains(c.placedWith(disk), s))
	})
	for _, s := range tied {
		c.fail(s.Range, fmt.Sprintf("service %q cannot fail over with the mirror: it writes to %s, which only one node has", s.Name, dataPath(s)),
			"Use a volume instead of that path, or mount the path read-only. If all nodes have the same files at that path, list the path under shared_paths.")
	}
	return len(tied) > 0
}

// sharesData reports whether m and one of the others show the same files, and one of the two writes.
func sharesData(m rights.Mount, others []rights.Mount) bool {
	return slices.ContainsFunc(others, func(o rights.Mount) bool {
		return o.From != "/" && (m.Within(o.From) || o.Within(m.From)) && !(m.ReadOnly && o.ReadOnly)
	})
}

// pathUser is an instance with mounts, of the present or of a kept generation.
type pathUser struct {
	*state.InstanceSpec
	mounts []rights.Mount
	failed bool // it went with a deployment that did not settle
}

// recallPathUsers returns them, the newest first. A service that waits or is undeployed has no present instance.
func (in Compose) recallPathUsers() (all []pathUser) {
	add := func(r *state.InstanceSpec, failed bool) {
		if r != nil && r.Spec.Launch.Mounts != "" {
			all = append(all, pathUser{r, rights.Mounts(r.Spec.Launch), failed})
		}
	}
	for i := range in.Prefer {
		add(&in.Prefer[i], false)
	}
	for r := range in.State.SystemRefs(in.System) {
		if !r.Obsolete {
			add(&r.InstanceSpec, false)
		}
	}
	for g, kept := in.State.Generation(in.System, in.State.Systems.At(in.System).Generation); kept; {
		gone := g.Gone
		g, kept = in.State.Generation(in.System, g.Number-1)
		intent, _ := in.State.Intent(in.System, g.Intent)
		for _, key := range gone {
			add(in.State.Specs.Ref(key), intent.Outcome == state.RolledBack || intent.Outcome == state.Aborted)
		}
	}
	return all
}

// hold says where the data of a service's paths are.
type hold struct {
	path  string
	nodes []string
	binds bool // false if the model sends the service elsewhere, or to more nodes
}

// holdByPaths finds the holds, and groups the services that will share a path.
func (c *composer) holdByPaths() {
	users := slices.DeleteFunc(slices.Clone(c.services), func(s *config.Service) bool { return len(nodeMounts(s)) == 0 })
	if len(users) == 0 || c.in.State.Version < state.NodePathsVersion {
		return
	}
	c.pathUsers, c.holds = c.in.recallPathUsers(), map[string]hold{}
	for _, s := range users {
		if h := c.holdOf(s); len(h.nodes) > 0 && !s.All {
			h.binds = c.staysOn(s, h.nodes)
			c.holds[s.Name] = h
		}
	}
	for i, a := range users {
		for _, b := range users[:i] {
			shares := slices.ContainsFunc(localMounts(a), func(m rights.Mount) bool { return sharesData(m, localMounts(b)) })
			if bothHeld := c.holds[a.Name].binds && c.holds[b.Name].binds; shares && !bothHeld && c.fitTogether(a, b) {
				c.join(localUse{service: a, target: b, path: true, at: a.Range})
			}
		}
	}
}

// holdOf returns the nodes on which the service last used data in its paths, or else those on which others wrote there.
func (c *composer) holdOf(s *config.Service) (h hold) {
	mounts := slices.DeleteFunc(localMounts(s), func(m rights.Mount) bool { return !c.isWritten(m) })
	for _, own := range []bool{true, false} {
		for _, u := range c.pathUsers {
			if (u.Service == s.Name) != own || len(h.nodes) >= s.Instances || slices.Contains(h.nodes, u.Node) {
				continue
			}
			uses := func(m rights.Mount) bool {
				m.ReadOnly = !own // of others, only writers count
				return sharesData(m, u.mounts)
			}
			if i := slices.IndexFunc(mounts, uses); i >= 0 {
				h.path, h.nodes = mounts[i].From, append(h.nodes, u.Node)
			}
		}
		if len(h.nodes) > 0 {
			break
		}
	}
	return h
}

// isWritten reports whether a service of the model writes what a mount shows.
func (c *composer) isWritten(m rights.Mount) bool {
	return slices.ContainsFunc(c.services, func(s *config.Service) bool { return sharesData(m, localMounts(s)) })
}

// staysOn reports whether a service may have only these nodes. It takes a person to give it another.
func (c *composer) staysOn(s *config.Service, nodes []string) bool {
	if c.in.Adapt {
		newest, _ := c.in.State.Intent(c.in.System, c.in.State.Systems.At(c.in.System).Intent)
		return len(nodes) >= s.Instances || c.in.Scaled[s.Name] == newest.Scaled[s.Name]
	}
	return len(nodes) >= s.Instances && !slices.ContainsFunc(nodes, func(id string) bool {
		name := c.in.State.NodeName(id)
		excludes := func(k *config.Constraint) bool { return violated(k, c.info[id], &c.used.steps) != "" }
		takenByOther := !c.hasUsedPaths(s, id) && slices.ContainsFunc(c.services, func(o *config.Service) bool {
			return slices.Contains(c.previous[o.Name], id) && repel(s, o)
		})
		return !c.in.State.IsMember(id) || !c.declares(name) || !c.in.pinAllows(s.Name, name) || slices.ContainsFunc(s.Constraints, excludes) || takenByOther
	})
}

func (c *composer) hasUsedPaths(s *config.Service, node string) bool {
	return slices.ContainsFunc(c.pathUsers, func(u pathUser) bool { return u.Service == s.Name && u.Node == node })
}

// repel reports whether two services cannot be on one node.
func repel(a, b *config.Service) bool {
	avoids := func(s, other *config.Service) bool {
		return slices.ContainsFunc(s.Apart, func(rule config.AntiAffinity) bool { return slices.Contains(rule.Services, other.Name) })
	}
	samePort := slices.ContainsFunc(a.Ports, func(p *config.Port) bool {
		return p.Assign == state.PortFixed && slices.ContainsFunc(b.Ports, func(q *config.Port) bool { return q.Number == p.Number })
	})
	return a != b && (avoids(a, b) || avoids(b, a) || samePort)
}

// fitTogether reports whether two services and their groups can be placed as one. If not, the model means a path on each node.
func (c *composer) fitTogether(a, b *config.Service) bool {
	members, nodes := []*config.Service{a, b}, c.nodes
	for _, g := range []*group{c.bound[a.Name], c.bound[b.Name]} {
		if g != nil {
			members = append(members, g.members...)
		}
	}
	for _, s := range members {
		if s.All || s.Instances != 1 || s.Replicates() || slices.ContainsFunc(members, func(o *config.Service) bool { return repel(s, o) }) {
			return false
		}
		nodes = both(nodes, c.fitting(s))
	}
	return len(nodes) > 0
}

// heldAway returns why a service's paths keep it from a node; "" if they do not.
func (c *composer) heldAway(s *config.Service, id string) string {
	if h := c.holds[s.Name]; h.binds && !slices.Contains(h.nodes, id) {
		return fmt.Sprintf("the service's data is in %s on %s", h.path, c.in.nodeNames(h.nodes))
	}
	return ""
}

// pathHolder returns the path of a node that keeps a service there, or one of those that must be beside it; "" if none does.
func pathHolder(s *state.State, system, service, node string) string {
	hasMounts := false
	for _, r := range s.Instances.Refs(state.InstanceKey(node, "")) {
		hasMounts = hasMounts || r.System == system && r.Spec.Launch.Mounts != ""
	}
	if !hasMounts {
		return ""
	}
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	m, _ := StoredModel(config.ParseKnown, s, in)
	if m == nil || m.Service(service) == nil {
		return ""
	}
	c := composeParsed(s, in, m).composer()
	c.recall()
	c.bind()
	for _, member := range c.placedWith(m.Service(service)) {
		if h := c.holds[member.Name]; slices.Contains(h.nodes, node) {
			return h.path
		}
	}
	return ""
}
