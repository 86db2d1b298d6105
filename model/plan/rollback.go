package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/plan/transplant"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Repair returns the plan that makes an intent fit the nodes as they are now, and prefers nodes with enough free memory. A leader knows which nodes
// have only just gone down: see Compose.JustDown.
func (u MemoryUse) Repair(parse config.Parser, s *state.State, in state.Intent, justDown []string) (diff.Plan, config.Diagnostics) {
	return replan(parse, s, in, func(again *Compose) {
		again.IsAutomatic, again.JustDown, again.Memory = true, justDown, u.withArrivals(s)
	})
}

// adjustment returns the plan that leads to another manifest of the newest intent.
func adjustment(s *state.State, in state.Intent, m diff.Manifest) diff.Plan {
	p := diff.Diff(s, in.System, m)
	p.Retry = nil // an adjustment does not retry failed instances
	p.Changes = slices.DeleteFunc(p.Changes, func(c diff.Change) bool { return c.Action == diff.ActRetry })
	p.StopsBecause(func(c diff.Change) string {
		if slices.ContainsFunc(s.ServiceInstances(in.System, c.Service), func(r state.Instance) bool { return isAbandonedRun(s, r) }) {
			return DescribeOrphanedJob(c.Service) + ": run it again"
		}
		return p.ReasonForLeaving(s, c.Service, c.Node) + ", and no other node may run the service now"
	})
	return p
}

// ComposeIntent composes an intent's source again on the nodes that are left.
func ComposeIntent(parse config.Parser, s *state.State, in state.Intent) (diff.Manifest, config.Diagnostics) {
	m, diags := StoredModel(parse, s, in)
	if diags.HasErrors() {
		return diff.Manifest{}, diags
	}
	return composeParsed(s, in, m).Run()
}

// composeParsed returns the Compose that adapts an intent to the present nodes.
func composeParsed(s *state.State, in state.Intent, m *config.Model) Compose {
	return Compose{State: s, System: in.System, Model: m, Packages: in.Packages, Schemas: in.Schemas, Excluded: in.Excluded, Scaled: in.Scaled, Adapt: true,
		Halt: transplant.StoppedUnplaced(s, in)}
}

// ComposeRollback returns the manifest of a settled intent. It has exactly the old instances if all their nodes are up,
// their numbers are free, their data are the same, and the cluster has chosen nothing else since. Else the intent's source is composed again:
// see keepingChoices. Target 0 is the empty manifest. The data stay as they are, except for the returns.
func ComposeRollback(s *state.State, system string, target uint64, returns []state.Return) (diff.Manifest, config.Diagnostics) {
	if target == 0 {
		return Compose{State: s, System: system, Model: &config.Model{}}.Run()
	}
	in, ok := s.Intent(system, target)
	if !ok {
		return diff.Manifest{}, config.Diagnostics{config.Problem(config.NoRange, fmt.Sprintf("the deployment of %s to roll back to is no longer in the history", system), "To list the generations that you can roll back to, run isonomia history.")}
	}
	specs, complete := query.IntentInstances(s, in)
	specs = withoutJobs(specs)
	m, diags := StoredModel(config.ParseKnown, s, in)
	if diags.HasErrors() {
		return diff.Manifest{}, diags
	}
	again := composeParsed(s, in, m)
	again.Prefer, again.RollsBack, again.Returns, again.Jobs = specs, true, returns, JobsGone
	again, hasOtherChoices := again.keepingChoices()
	if complete && !hasOtherChoices && restorable(s, system, specs) && onTimelines(s, specs, returns) && inventory.CheckLoads(s, specs, returns) == nil {
		back := restore(s, in, m, append(specs, jobsThatOutlastRollback(s, in, m)...), returns)
		return back, ingressConflicts(s, system, m, back)
	}
	again.Prefer = besideStrandedData(s, again.Prefer)
	back, diags := again.Run()
	return back, append(diags, ingressConflicts(s, system, m, back)...)
}

// besideStrandedData leaves the instances whose data are on a node that is down on that node. A rollback could not bring them back to an earlier one,
// and would wait for them although it may have to change only other services.
func besideStrandedData(s *state.State, specs []state.InstanceSpec) []state.InstanceSpec {
	specs = slices.Clone(specs)
	for i, r := range specs {
		now, _ := query.WantedInstance(s, r.System, r.Service)
		isThere := func(component string) bool { return s.Custody.At(component).Node == now.Node }
		mountsIt := func(b state.Bind) bool { return isThere(state.CustodyKey(r.System, b.Shared, types.Volume)) }
		hasData := now.Managed && !now.Replicates && isThere(now.CustodyKey()) || slices.ContainsFunc(now.Spec.Launch.Binds.List(), mountsIt)
		if s.Nodes.At(now.Node).Down && hasData && r.Node != now.Node {
			specs[i].Node, specs[i].Spec.Ports = now.Node, now.Spec.Ports
		}
	}
	return specs
}

// WithUndoOfRunningDeployment adds to returns what undoes the restores and migrations of a deployment that has not succeeded, for a change that ends
// that deployment. A restore that stayed pending would replace the data later, although its command has failed.
func WithUndoOfRunningDeployment(s *state.State, system string, returns []state.Return) []state.Return {
	sys := s.Systems.At(system)
	if sys.Settled == sys.Intent {
		return returns
	}
	settled, _ := s.Intent(system, sys.Settled)
	specs, _ := query.IntentInstances(s, settled)
	return append(slices.Clip(returns), slices.DeleteFunc(timelines.UndoReturns(s, specs), func(undo state.Return) bool {
		return slices.ContainsFunc(returns, func(r state.Return) bool { return r.Service == undo.Service })
	})...)
}

// restorable reports whether instances can come back exactly: their nodes are up at the same address, nobody else has
// their numbers, and no unchanged instance would have to make way.
func restorable(s *state.State, system string, instances []state.InstanceSpec) bool {
	for _, r := range instances {
		if n, ok := s.Nodes.Get(r.Node); !ok || !n.Takes() || n.Host != s.AnnouncedHost(r) || !newestSecrets(s, r) {
			return false
		}
		if differsInBeingStopped(s, r) {
			return false
		}
		if c := s.Custody.At(r.CustodyKey()); r.Managed && c.Node != "" && c.Node != r.Node && (r.Replicates || !canLeave(s, c.Node)) {
			return false
		}
		if s.ConversionSource(r) != "" { // only composing knows where, and on which timeline
			return false
		}
		for _, res := range instanceReservations(r) {
			if res.Scope != state.PortFixed && res.Resource == "ports" && slices.Contains(s.Nodes.At(r.Node).Taken, res.Number) {
				return false
			}
			foreign := func(have state.Reservation) bool { return have.System != system }
			if slices.ContainsFunc(s.NumberHolders(res.Resource, res.Number, res.Node), foreign) {
				return false
			}
		}
	}
	return true
}

// differsInBeingStopped reports whether an instance would come back running although its service has been stopped since, or the reverse.
func differsInBeingStopped(s *state.State, r state.InstanceSpec) bool {
	if sys := s.Systems.At(r.System); sys.Settled != sys.Intent { // the unfinished deployment has stopped or started the service, and is undone
		return false
	}
	_, isDeployed := query.WantedInstance(s, r.System, r.Service)
	now := s.Instances.Ref(r.Key)
	return isDeployed && (now == nil || now.Obsolete) && (r.Halted == "") != (query.StoppedBy(s, r.System, r.Service) == "")
}

// restore returns the manifest with exactly these instances. After, Network, OnDemand and Update are not in the key, so a later
// intent may have changed them in State. They are taken from the intent's model instead.
func restore(s *state.State, in state.Intent, parsed *config.Model, instances []state.InstanceSpec, returns []state.Return) diff.Manifest {
	for i, r := range instances {
		if service := parsed.Service(r.Service); service != nil {
			instances[i].After, instances[i].OnDemand = slices.Clone(service.ActivatesAfter), onDemand(service)
			instances[i].Network = service.Network
			instances[i].StartIfUnready = service.StartIfUnready
			if r.Update != nil {
				instances[i].Update = withStopRule(*r.Update, service)
			}
		}
	}
	restoreDependencyPlacements(s, parsed, instances)
	Compose{State: s, System: in.System, Prefer: instances, RollsBack: true}.haltWaitingForStoppedJobs(instances)
	c := &composer{in: Compose{State: s, System: in.System}, reserved: map[string]state.Reservation{}, numbers: newAllotter(s, func(state.Reservation) bool { return true })}
	for _, r := range instances {
		for _, res := range instanceReservations(r) {
			c.reserved[res.Key()] = res
		}
	}
	c.keepOwners()
	c.setReservationProtocols(instances)
	kept := slices.DeleteFunc(slices.Clone(parsed.Services), func(s *config.Service) bool { return slices.Contains(in.Excluded, s.Name) })
	m := diff.Manifest{ConnectsTo: connectionsOf(kept), OfCompose: parsed.IsCompose(), Instances: instances, Policies: policies(kept), Returns: returns, Moves: parsed.Distribution.Moves}
	m.Reserve, m.Release = reservationChanges(c.in, c.reserved)
	m.Digest = DigestInstances(instances, query.SortedValues(c.reserved))
	diff.Publish(&m, composeParsed(s, in, parsed).withAdmittedWorkers(ingressesWithoutExcluded(parsed, in.Excluded)))
	return m
}

// ReturningPackages returns the packages that a rollback needs again, and that may have given way meanwhile.
func ReturningPackages(s *state.State, rollback diff.Plan, target state.Intent) []string {
	if !target.Evictable {
		return nil
	}
	needed := map[string]bool{}
	for _, added := range rollback.Added {
		for _, tree := range added.Spec.Packages() {
			needed[tree] = true
		}
	}
	for _, r := range s.Instances.Refs("") {
		for _, tree := range r.Spec.Packages() {
			delete(needed, tree)
		}
	}
	return state.SortedKeys(needed)
}

// timeline returns the timeline for a service's instance in the manifest: that of its Return, or else that of its data.
func (in Compose) timeline(service, container string) string {
	for _, r := range in.Returns {
		if r.Service == service && r.Container == container {
			return r.Timeline
		}
	}
	if source := in.State.ConvertsFrom(state.CustodyKey(in.System, service, container), service); source != "" && container == types.Volume {
		return fmt.Sprint(query.ConvertedTimelinePrefix, in.State.Custody.At(source).Epoch)
	}
	return in.State.Custody.At(state.CustodyKey(in.System, service, container)).NextTimeline()
}

// onTimelines reports whether instances have the timelines that they would be composed with.
func onTimelines(s *state.State, instances []state.InstanceSpec, returns []state.Return) bool {
	for _, r := range instances {
		in := Compose{State: s, System: r.System, Returns: returns}
		if r.Managed && r.Spec.Timeline != in.timeline(r.Service, r.Container) {
			return false
		}
	}
	return true
}
