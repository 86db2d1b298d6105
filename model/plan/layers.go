package plan

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A container is more than one instance: a restart makes a new instance of the same container, which gets the same writable layer.
// This file decides which instances are one container, and when a node may delete a layer.

// chooseLayer sets Container.Layer. An instance with an unchanged spec continues its predecessor's container.
//
// A container from before state.SidecarVersion has no such name, and stays as it is until a person deploys a change of the service.
// Its program may choose another data directory once it finds /.dockerenv, so no restart or failover may add that file.
func (c *composer) chooseLayer(s *config.Service, r *state.InstanceSpec) {
	if !s.IsContainer() || c.in.State.Version < state.SidecarVersion || r.Key != "" {
		return
	}
	earlier := c.predecessors(s.Name, r.Node)
	isForced := c.in.Restart.of(*r) && slices.Contains(c.in.Restart.Recreated, r.Service) // by --force-recreate
	if !isForced && c.continuesContainer(s, r, earlier) {
		return
	}
	if len(earlier) > 0 && lacksLayerName(earlier[0]) && hasData(*r) {
		c.warnOnce("%s gets the file /.dockerenv, as under Docker. Some programs then choose another data directory, so check that %[1]s still finds its data", s.Name)
	}
	identity := containerIdentity(*r)
	if isForced {
		identity.Spec.Restarted = r.Spec.Restarted
	}
	r.Spec.Launch.Container.Layer = instanceID(identity)
}

// continuesContainer reports whether r needs no new layer name, and then makes r like its predecessor.
func (c *composer) continuesContainer(s *config.Service, r *state.InstanceSpec, earlier []*state.InstanceSpec) bool {
	asBefore := *r
	if s.Range.Filename == composeModel { // the translation has added writable, and the user has changed nothing
		asBefore.Spec.Launch.Binds = withoutWritableFiles(r.Spec.Launch.Binds)
	}
	for _, old := range earlier {
		wanted := *r
		if lacksLayerName(old) {
			wanted = asBefore
		}
		if old.Index == r.Index && instanceID(containerIdentity(*old)) == instanceID(containerIdentity(wanted)) {
			*r = wanted
			r.Spec.Launch.Container.Layer = old.Spec.Launch.Container.Layer
			return true
		}
	}
	if c.in.Adapt && len(earlier) > 0 && lacksLayerName(earlier[0]) || c.hasSiblingWithoutLayerName(s) {
		*r = asBefore
		return true
	}
	return false
}

func lacksLayerName(r *state.InstanceSpec) bool {
	return r.Spec.Launch.Container.Enabled && r.Spec.Launch.Container.Layer == ""
}

// hasSiblingWithoutLayerName reports whether an instance of the service that was composed already stays as it is. A new replica must
// behave like that instance.
func (c *composer) hasSiblingWithoutLayerName(s *config.Service) bool {
	for _, sibling := range c.instances[s.Name] {
		if lacksLayerName(sibling) {
			return true
		}
	}
	return false
}

func hasData(r state.InstanceSpec) bool {
	return r.Managed || len(r.Spec.Launch.Writes()) > 0 || slices.ContainsFunc(r.Spec.Launch.Binds.List(), func(b state.Bind) bool { return b.Own != "" })
}

// containerIdentity returns those parts of an instance whose change replaces its container. The numbers that the cluster
// assigns are not among them: a service that comes back may get others.
func containerIdentity(r state.InstanceSpec) state.InstanceSpec {
	spec := r.Spec
	spec.Restarted, spec.Host, spec.Timeline, spec.Launch.Container.Layer = 0, "", "", ""
	spec.UID, spec.IDs, spec.Ports = 0, nil, maps.Clone(spec.Ports)
	maps.DeleteFunc(spec.Ports, func(name string, _ int) bool { return spec.Scopes[name] != state.PortFixed })
	return state.InstanceSpec{Spec: spec, Needs: r.Needs, Index: r.Index}
}

func withoutWritableFiles(binds state.Binds) state.Binds {
	list := binds.List()
	for i := range list {
		list[i].Writable = false
	}
	return state.BindsOf(list)
}

// predecessors returns the instances that an instance of a service on a node may continue, the likeliest first.
func (c *composer) predecessors(service, node string) (all []*state.InstanceSpec) {
	for i := range c.in.Prefer {
		if c.in.Prefer[i].Service == service {
			all = append(all, &c.in.Prefer[i])
		}
	}
	var elsewhere, obsolete []*state.InstanceSpec
	for _, old := range c.in.State.ServiceInstances(c.in.System, service) {
		switch {
		case old.Obsolete:
			obsolete = append(obsolete, &old.InstanceSpec)
		case old.Node == node:
			all = append(all, &old.InstanceSpec)
		default:
			elsewhere = append(elsewhere, &old.InstanceSpec)
		}
	}
	if all = slices.Concat(all, elsewhere, obsolete); len(all) == 0 {
		return c.goneLast(service)
	}
	return all
}

// goneLast returns the last instances of a service that waits for a node, or that was undeployed.
func (c *composer) goneLast(service string) []*state.InstanceSpec {
	if c.lastGone != nil {
		return c.lastGone[service]
	}
	c.lastGone = map[string][]*state.InstanceSpec{}
	s, system := c.in.State, c.in.System
	newest := map[string]uint64{} // by service: the last generation in which one of its instances went
	for g, kept := s.Generation(system, s.Systems.At(system).Generation); kept; g, kept = s.Generation(system, g.Number-1) {
		for _, key := range g.Gone {
			if r := s.Specs.Ref(key); r != nil && g.Number >= newest[r.Service] {
				newest[r.Service] = g.Number
				c.lastGone[r.Service] = append(c.lastGone[r.Service], r)
			}
		}
	}
	return c.lastGone[service]
}

// KeepsUnusedLayer reports whether a node must keep a writable layer of a service although none of its instances has that layer.
// A deployment that fails brings the old containers back, and so does a node that returns.
func KeepsUnusedLayer(s *state.State, node, system, service string) bool {
	in, deployed := s.Intent(system, s.Systems.At(system).Intent)
	switch {
	case s.Nodes.At(node).Down:
		return true
	case !deployed || slices.Contains(in.Excluded, service):
		return false
	case in.Outcome == state.Running && in.Kind != state.KindUndeploy:
		return true
	case slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return !r.Obsolete }):
		return false
	}
	m, _ := StoredModel(config.ParseKnown, s, in)
	return m != nil && m.Service(service) != nil // it waits for a node
}
