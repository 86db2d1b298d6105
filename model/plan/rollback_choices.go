package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A rollback undoes what people have defined, and keeps what the cluster has chosen since: nodes, ports, user ids, restarts and writable layers.
// To take those back would restart an unchanged service, or the unchanged clients of a changed one.

// keepingChoices returns in, whose Prefer has the instances of a rollback's target, with the cluster's present choices. differs is false if the
// target's instances have those choices already.
func (in Compose) keepingChoices() (_ Compose, differs bool) {
	old, present := in.Prefer, standingInstances(in.State, in.System)
	in.Prefer, in.held = slices.Clone(old), heldNumbers(old, present)
	newNodes, bySlot := in.nodesChosenSince(present), map[state.Slot]state.InstanceSpec{}
	for _, now := range present {
		bySlot[now.Slot()] = now
	}
	for i := range in.Prefer {
		r := &in.Prefer[i]
		if node := newNodes[serviceOn{r.Service, r.Node}]; node != "" {
			r.Node, differs = node, true
		}
		differs = differs || slices.ContainsFunc(instanceReservations(*r), func(was state.Reservation) bool {
			now, isHeld := in.held[was.Key()]
			return isHeld && now.Number != was.Number
		})
		now, runs := bySlot[r.Slot()]
		delete(bySlot, r.Slot())
		if !runs || now.Key == r.Key {
			continue
		}
		r.Spec.Restarted = now.Spec.Restarted // its program may differ only in an address, which composing renews
		if query.SameProgram(now, *r) || isSameContainer(now, *r) {
			r.Spec.Launch.Container.Layer, differs = now.Spec.Launch.Container.Layer, true
		}
	}
	for _, now := range present {
		_, isAdded := bySlot[now.Slot()]
		if s := in.Model.Service(now.Service); isAdded && s != nil && s.All { // its node may have joined since
			in.Prefer, differs = append(in.Prefer, now), true
		}
	}
	return in, differs
}

// standingInstances returns the instances whose choices a rollback keeps. Those of an unfinished deployment may be the ones that have failed. So
// it then returns the instances of the last successful deployment, or the ones that have taken their place on another node and serve.
func standingInstances(s *state.State, system string) (wanted []state.InstanceSpec) {
	sys := s.Systems.At(system)
	if sys.Settled == sys.Intent {
		for r := range s.SystemRefs(system) {
			if !r.Obsolete {
				wanted = append(wanted, r.InstanceSpec)
			}
		}
		return withoutJobs(wanted)
	}
	settled, _ := s.Intent(system, sys.Settled)
	wanted, _ = query.IntentInstances(s, settled)
	wanted = withoutJobs(wanted)
	for i, old := range wanted {
		if was := s.Instances.Ref(old.Key); was != nil && (!was.Obsolete || was.Phase.Alive()) {
			continue
		}
		all := s.ServiceInstances(system, old.Service)
		if slices.ContainsFunc(all, func(now state.Instance) bool { return !now.Obsolete && now.Slot() == old.Slot() }) {
			continue // it was replaced in its place, and an instance elsewhere is an additional one
		}
		for _, now := range all {
			hasMoved := now.Index == old.Index && !slices.ContainsFunc(wanted, func(r state.InstanceSpec) bool { return r.Slot() == now.Slot() })
			serves := !now.Obsolete && now.Phase == state.Active && now.Spec.Timeline == old.Spec.Timeline
			if hasMoved && serves && query.SameProgram(now.InstanceSpec, old) {
				wanted[i] = now.InstanceSpec
				break
			}
		}
	}
	return wanted
}

// heldNumbers returns the numbers that the cluster has chosen for the present instances, by key, except the ports that the old ones demand.
func heldNumbers(old, present []state.InstanceSpec) map[string]state.Reservation {
	held, isDemanded := map[string]state.Reservation{}, map[int]bool{}
	for _, r := range old {
		for name, number := range r.Spec.Ports {
			isDemanded[number] = isDemanded[number] || r.Spec.Scopes[name] == state.PortFixed
		}
	}
	for _, r := range present {
		for _, res := range instanceReservations(r) {
			if res.Scope != state.PortFixed && (res.Resource != "ports" || !isDemanded[res.Number]) {
				held[res.Key()] = res
			}
		}
	}
	return held
}

// nodesChosenSince returns the nodes to which the cluster has moved the instances of Prefer, as in a drain or a failover, by their old nodes. It leaves
// out the moves that the newest model has caused: in.Model would put such a service back, and the newest model would not.
func (in Compose) nodesChosenSince(present []state.InstanceSpec) map[serviceOn]string {
	before, now := nodesOf(in.Prefer), nodesOf(present)
	var byTarget, byNewest map[string][]string
	chosen := map[serviceOn]string{}
	for service, nodes := range before {
		gained := slices.DeleteFunc(slices.Clone(now[service]), func(node string) bool { return slices.Contains(nodes, node) })
		for _, node := range nodes {
			if len(gained) == 0 || slices.Contains(now[service], node) {
				continue
			}
			if byTarget == nil {
				byTarget, byNewest = in.placement(), in.placementByNewestModel()
			}
			if !slices.Contains(byTarget[service], node) || slices.Contains(byNewest[service], node) {
				chosen[serviceOn{service, node}], gained = gained[0], gained[1:]
			}
		}
	}
	return chosen
}

func nodesOf(instances []state.InstanceSpec) map[string][]string {
	nodes := map[string][]string{}
	for _, r := range instances {
		if r.Index == 0 {
			nodes[r.Service] = append(nodes[r.Service], r.Node)
		}
	}
	return nodes
}

// placement returns the nodes that each service would get.
func (in Compose) placement() map[string][]string {
	c := in.composer()
	if c.diags.HasErrors() {
		return map[string][]string{}
	}
	c.recall()
	c.chooseServerMajorVersions()
	c.place()
	return c.where
}

func (in Compose) placementByNewestModel() map[string][]string {
	newest, _ := in.State.Intent(in.System, in.State.Systems.At(in.System).Intent)
	m, _ := StoredModel(config.ParseKnown, in.State, newest)
	if m == nil {
		return nil
	}
	again := composeParsed(in.State, newest, m)
	again.Prefer = in.Prefer
	return again.placement()
}
