package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A container outlives its instances: a restart makes a new instance of the same container, which gets the same writable layer. This file decides
// which instances are the same container, and when a node may delete a writable layer.

// chooseWritableLayer sets Container.Layer, the name of a container's writable layer. An instance with an unchanged spec keeps its predecessor's.
//
// A container from before release cb9a0d2 has no such name, and stays as it is until a user deploys a change of the service. Its program may
// choose another data directory once it finds /.dockerenv, so no restart or failover may add that file.
func (c *composer) chooseWritableLayer(s *config.Service, r *state.InstanceSpec) {
	if !s.IsContainer() || r.Key != "" {
		return
	}
	earlier := c.layerPredecessors(s.Name, r.Node)
	isForced := c.in.Restart.of(*r) && slices.Contains(c.in.Restart.Recreated, r.Service) // the user asked for a new container with --force-recreate
	if !isForced && c.inheritContainerLayer(s, r, earlier) {
		return
	}
	if len(earlier) > 0 && hasUnnamedWritableLayer(earlier[0]) && hasData(*r) {
		c.warnOnce("%s gets the file /.dockerenv, as under Docker. Some programs then choose another data directory, so check that %[1]s still finds its data", s.Name)
	}
	identity := query.Definition(*r)
	if isForced {
		identity.Spec.Restarted = r.Spec.Restarted
	}
	r.Spec.Launch.Container.Layer = instanceID(identity)
	if len(earlier) > 0 { // a node may not have deleted the layer of an earlier container with this definition yet
		r.Spec.Launch.Container.Layer += fmt.Sprint(layerGenerationSeparator, c.in.State.Systems.At(r.System).Generation+1)
	}
}

const layerGenerationSeparator = "-"

// isSameContainer reports whether two instances run the same program, and no person has asked for a new container in between. The first part of a
// layer's name is the digest of the definition for which the layer was made, and outlasts moves, edits of mounted files, and down and up.
func isSameContainer(a, b state.InstanceSpec) bool {
	digestA, _, _ := strings.Cut(a.Spec.Launch.Container.Layer, layerGenerationSeparator)
	digestB, _, _ := strings.Cut(b.Spec.Launch.Container.Layer, layerGenerationSeparator)
	return digestA == digestB && (digestA != "" || query.SameProgram(a, b))
}

// inheritContainerLayer reports whether r can keep an earlier instance's writable layer, and if so makes r match that instance.
func (c *composer) inheritContainerLayer(s *config.Service, r *state.InstanceSpec, earlier []*state.InstanceSpec) bool {
	asBefore := *r
	if c.in.Model.IsCompose() { // the Compose translation now adds the mount option writable, which is not a change by the user
		asBefore.Spec.Launch.Binds = withoutWritableFileOption(r.Spec.Launch.Binds)
	}
	for _, old := range earlier {
		wanted := *r
		if hasUnnamedWritableLayer(old) {
			wanted = asBefore
		} else if c.isRemoved(old) {
			continue
		}
		if old.Index == r.Index && query.SameProgram(*old, c.withRoleOf(s, old, c.withMountsOf(old, c.withNodeOf(s, old, wanted)))) {
			*r = wanted
			r.Spec.Launch.Container.Layer = old.Spec.Launch.Container.Layer
			return true
		}
	}
	if c.in.Adapt && len(earlier) > 0 && hasUnnamedWritableLayer(earlier[0]) || c.hasSiblingWithoutLayerName(s) {
		*r = asBefore
		return true
	}
	return c.inheritLayerInMove(r, earlier)
}

// withNodeOf returns a new instance with the texts that it would have on the node of an earlier one. Values such as self.host differ after a move,
// although nobody has changed the container.
func (c *composer) withNodeOf(s *config.Service, old *state.InstanceSpec, r state.InstanceSpec) state.InstanceSpec {
	isMove := !slices.Contains(c.where[s.Name], old.Node) && len(c.existing[serviceOn{s.Name, r.Node}]) == 0 && c.in.Prefer == nil
	if !isMove || c.in.Adapt || c.in.Model.IsCompose() || s.Run == nil || hasUnnamedWritableLayer(old) || !c.in.State.Nodes.Has(old.Node) {
		return r
	}
	sc, there := c.scope(s, r.Node), c.in.State.Nodes.At(old.Node)
	sc.Host, sc.Announced, sc.Node, sc.NodeAttrs, sc.State = old.Spec.Host, there.Host, there.Name, c.attributes(old.Node), c.evaluateSelfStateDir(s, old.Node)
	sc.Index, sc.Ports = selfIndexValue(s, r.Index), old.Spec.Ports
	if s.Run.Command != nil { // an expression that fails there makes it another container
		r.Spec.Command, _ = config.EvalStrings(s.Run.Command, sc)
	}
	if s.Run.Env != nil {
		r.Spec.Env, _ = config.EvalStringMap(s.Run.Env, sc)
	}
	if s.Run.Files != nil {
		r.Spec.Files, _ = config.EvalStringMap(s.Run.Files, sc)
	}
	return r
}

// isRemoved reports whether a person has removed the container of an earlier instance, as with down or by scaling. Its files are then gone for good.
func (c *composer) isRemoved(old *state.InstanceSpec) bool {
	s := c.in.State
	hasItsPlace := func(r state.Instance) bool { return !r.Obsolete && r.Index == old.Index }
	return !c.in.Adapt && !slices.ContainsFunc(s.ServiceInstances(old.System, old.Service), hasItsPlace) && !mayComeBack(s, old.System, old.Service)
}

// withRoleOf returns a new instance with those settings of an ended container that come from its role, and not from its definition. A Compose service
// is a job while another one waits for it, and has no restart policy while a command waits for its exit code.
func (c *composer) withRoleOf(s *config.Service, old *state.InstanceSpec, r state.InstanceSpec) state.InstanceSpec {
	if now := c.in.State.Instances.At(old.Key); !c.in.Model.FollowsDocker(s) || now.Phase.Alive() && now.Exit == nil {
		return r
	}
	is, was := &r.Spec, old.Spec
	if old.Job != r.Job {
		is.Type, is.StartWait, is.Health, is.Launch.Supervision = was.Type, was.StartWait, was.Health, was.Launch.Supervision
		is.Ports, is.Scopes, is.Floating = was.Ports, was.Scopes, was.Floating
	}
	if policy, before := &is.Launch.Supervision, was.Launch.Supervision; c.in.starts(s.Name) && (policy.Restart == state.RestartNo || before.Restart == state.RestartNo) {
		policy.Restart, policy.MaxRestarts = before.Restart, before.MaxRestarts
	}
	return r
}

// inheritLayerInMove gives r the layer name of its predecessor if a drain or failover moves it. The spec may then differ in values that depend on the
// node. That is no change by a user, so it must not end the layer on the old node.
func (c *composer) inheritLayerInMove(r *state.InstanceSpec, earlier []*state.InstanceSpec) bool {
	i := slices.IndexFunc(earlier, func(old *state.InstanceSpec) bool { return old.Index == r.Index })
	isMoved := c.in.Adapt && i >= 0 && earlier[i].Node != r.Node
	if isMoved {
		r.Spec.Launch.Container.Layer = earlier[i].Spec.Launch.Container.Layer
	}
	return isMoved
}

func hasUnnamedWritableLayer(r *state.InstanceSpec) bool {
	return r.Spec.Launch.Container.Enabled && r.Spec.Launch.Container.Layer == ""
}

// hasSiblingWithoutLayerName reports whether an already planned instance of the service has an unnamed writable layer. A new replica must match it.
func (c *composer) hasSiblingWithoutLayerName(s *config.Service) bool {
	for _, sibling := range c.instances[s.Name] {
		if hasUnnamedWritableLayer(sibling) {
			return true
		}
	}
	return false
}

func hasData(r state.InstanceSpec) bool {
	return r.Managed || len(r.Spec.Launch.Writes()) > 0 || slices.ContainsFunc(r.Spec.Launch.Binds.List(), func(b state.Bind) bool { return b.Own != "" })
}

// continuesRunningContainer reports whether r replaces a container that Docker would leave running, because only the number of replicas or the
// contents of mounts have changed.
func (c *composer) continuesRunningContainer(r state.InstanceSpec) bool {
	withoutContents := func(r state.InstanceSpec) state.InstanceSpec {
		binds := r.Spec.Launch.Binds.List()
		for i := range binds {
			binds[i].Revision = ""
		}
		r.Spec.Uses, r.Spec.Launch.Binds = nil, state.BindsOf(binds)
		return r
	}
	return !c.in.Restart.of(r) && slices.ContainsFunc(c.existing[serviceOn{r.Service, r.Node}], func(old *state.Instance) bool {
		runs := old.Phase == state.Active && !old.Obsolete && old.Halted == "" && old.Exit == nil
		return runs && old.Index == r.Index && query.SameProgram(withoutContents(old.InstanceSpec), withoutContents(c.withMountsOf(&old.InstanceSpec, r)))
	})
}

func withoutWritableFileOption(binds state.Binds) state.Binds {
	list := binds.List()
	for i := range list {
		list[i].Writable = false
	}
	return state.BindsOf(list)
}

// layerPredecessors returns the earlier instances whose container a service's new instance on a node may continue, the likeliest first.
func (c *composer) layerPredecessors(service, node string) (all []*state.InstanceSpec) {
	for _, old := range c.in.Prefer {
		if old.Service == service {
			all = append(all, &old)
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
		return c.lastRemovedInstances(service)
	}
	return all
}

// lastRemovedInstances returns the last instances of a service that is waiting for a node, or that was undeployed.
func (c *composer) lastRemovedInstances(service string) []*state.InstanceSpec {
	if c.lastGone != nil {
		return c.lastGone[service]
	}
	c.lastGone = map[string][]*state.InstanceSpec{}
	s, system := c.in.State, c.in.System
	newest := map[string]uint64{} // for each service, the last generation that removed one of its instances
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
	return s.Nodes.At(node).Down || mayComeBack(s, system, service)
}

// mayComeBack reports whether containers that a service has had may run again without a person's command.
func mayComeBack(s *state.State, system, service string) bool {
	in, deployed := s.Intent(system, s.Systems.At(system).Intent)
	switch {
	case !deployed || slices.Contains(in.Excluded, service):
		return false
	case in.Outcome == state.Running && in.Kind != state.KindUndeploy:
		return true
	case slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return !r.Obsolete }):
		return false
	}
	m, _ := StoredModel(config.ParseKnown, s, in)
	return m != nil && m.Service(service) != nil // keep the layer if the service is still in the model, and so is only waiting for a node
}

// OutdatedLayerSeparator follows the name of a layer that a failover has left, once its container is back on the node with other files.
const OutdatedLayerSeparator = "+outdated-"

// IsLayerLeftByMove reports whether a writable layer that a node does not use belongs to a container that has moved away, and has not been changed since.
// name is the layer's diff.LayerDirName. The node keeps such a layer until a user deletes it, because it may have files that exist nowhere else.
func IsLayerLeftByMove(s *state.State, system, service, name string) bool {
	name, _, _ = strings.Cut(name, OutdatedLayerSeparator)
	return slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return !r.Obsolete && diff.LayerDirName(r.InstanceSpec) == name })
}
