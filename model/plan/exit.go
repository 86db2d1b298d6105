package plan

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file decides when a finished program runs again: only if a person starts it, or deploys a change of it.

// StartingOnly is like Halting for a start, but leaves the containers that the services depend on as they are.
func StartingOnly(parse config.Parser, s *state.State, in state.Intent, services []string) (diff.Plan, config.Diagnostics) {
	return replan(parse, s, in, func(c *Compose) {
		c.Halt = map[string]bool{}
		for _, name := range services {
			c.Halt[name] = false
		}
		*c = c.runningFinishedAgain()
	})
}

// starts reports whether a person has asked that a service runs.
func (in Compose) starts(service string) bool {
	halts, said := in.Halt[service]
	return said && !halts
}

// isAbout reports whether a deployment is about a service.
func (in Compose) isAbout(service string) bool {
	return len(in.Only) == 0 || slices.Contains(in.Only, service)
}

// runningFinishedAgain returns in with new instances for the jobs and finished containers that it starts. Replicas that still run are left alone.
func (in Compose) runningFinishedAgain() Compose {
	for _, s := range in.Model.Services {
		if !in.starts(s.Name) {
			continue
		}
		all := slices.DeleteFunc(slices.Clone(in.State.ServiceInstances(in.System, s.Name)), func(r state.Instance) bool { return r.Obsolete })
		if s.Type == types.Job && in.Model.FollowsDocker(s) && !slices.ContainsFunc(all, func(r state.Instance) bool { return r.Phase.Alive() }) {
			in.Restart = in.Restart.with(s.Name)
		}
		for _, r := range all {
			isJustKilled := r.Exit != nil && r.Phase.Alive() && !r.Job // its node has yet to report it stopped
			if r.HasFinished() || isJustKilled || r.IsCutOff() {
				in.Restart = in.Restart.with()
				in.Restart.finished = append(in.Restart.finished, r.Slot())
			}
		}
	}
	return in
}

// setExits says for each program whether it has finished already, and whether the deployment depends on its exit code. A Compose job keeps its
// files for its next run instead.
func (c *composer) setExits(s *config.Service) {
	isRunning := func(r state.Instance) bool { return r.Phase == state.Active && r.Exit == nil }
	followsDocker := c.in.Model.FollowsDocker(s)
	mayFail := followsDocker && c.in.starts(s.Name) && !slices.ContainsFunc(c.in.State.ServiceInstances(c.in.System, s.Name), isRunning)
	for _, r := range c.instances[s.Name] {
		if r.KeepsLayer = r.Job && followsDocker; !r.Job && (followsDocker || r.Spec.Launch.Supervision.Restart != "") {
			r.Exit, r.MayFail = c.inheritedExit(r), mayFail
		}
	}
}

// inheritedExit returns the exit of the program that r continues, or nil if r is to run.
func (c *composer) inheritedExit(r *state.InstanceSpec) *state.Exit {
	deployed := c.in.State.ServiceInstances(r.System, r.Service)
	if c.in.starts(r.Service) || c.in.Restart.of(*r) || len(deployed) == 0 && !c.in.Adapt {
		return nil
	}
	var unchanged []*state.InstanceSpec // they know more than the earlier generation to which a rollback returns
	for _, now := range deployed {
		if c.in.Prefer != nil && !now.Obsolete && isSameContainer(now.InstanceSpec, *r) {
			unchanged = append(unchanged, &now.InstanceSpec)
		}
	}
	for _, old := range append(unchanged, c.layerPredecessors(r.Service, r.Node)...) {
		staysElsewhere := old.Node != r.Node && slices.Contains(c.where[r.Service], old.Node)
		if old.Index != r.Index || staysElsewhere {
			continue
		}
		isChangedByPerson := !c.in.Adapt && c.in.isAbout(r.Service) && !isSameContainer(*old, *r)
		if isChangedByPerson || old.Halted != "" && r.Halted == "" {
			return nil
		}
		if now := c.in.State.Instances.At(old.Key); now.HasBegun() && old.Key != r.Key && old.Halted == "" {
			return c.exitOfInterrupted(now, r)
		}
		return old.Exit
	}
	return nil
}

// exitOfInterrupted returns how a program that runs once ends because r replaces it, or nil if a person's command starts it again.
func (c *composer) exitOfInterrupted(old state.Instance, r *state.InstanceSpec) *state.Exit {
	s := c.in.State
	isDrained := func(on string) bool {
		d, _ := s.Dependency(on)
		return s.Nodes.At(d.Node).Draining
	}
	isAskedFor := !c.in.IsAutomatic || s.Nodes.At(old.Node).Draining || slices.ContainsFunc(old.DependsOn, isDrained) || !maps.Equal(old.Spec.Secrets, r.Spec.Secrets)
	exit := &state.Exit{Code: state.ExitUnknown, At: old.At}
	switch {
	case old.Phase == state.Failed:
		exit.Reason = old.Reason
	case !old.Phase.Alive():
		exit.Reason = "its end is not known, because node " + s.NodeName(old.Node) + " was down"
	case !isAskedFor:
		exit.Reason = "it was stopped, because it could not go on after a change of the nodes"
	default:
		if !old.Obsolete && r.Halted == "" {
			c.warn("%s is still running, and starts again from the beginning although its restart policy is \"no\"", r.Service)
		}
		return nil
	}
	return exit
}
