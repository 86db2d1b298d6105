package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file decides when a finished container of a Compose project runs again: only if a person starts it, or deploys a change of it.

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
		if !in.starts(s.Name) || !in.Model.FollowsDocker(s) {
			continue
		}
		all := slices.DeleteFunc(slices.Clone(in.State.ServiceInstances(in.System, s.Name)), func(r state.Instance) bool { return r.Obsolete })
		if s.Type == types.Job && !slices.ContainsFunc(all, func(r state.Instance) bool { return r.Phase.Alive() }) {
			in.Restart = in.Restart.with(s.Name)
		}
		for _, r := range all {
			if isJustKilled := r.Exit != nil && r.Phase.Alive() && !r.Job; r.HasFinished() || isJustKilled { // its node has yet to report it stopped
				in.Restart = in.Restart.with()
				in.Restart.finished = append(in.Restart.finished, r.Slot())
			}
		}
	}
	return in
}

// setExits says for each container whether it has finished already, and whether the deployment depends on its exit code. A job keeps its
// files for its next run instead.
func (c *composer) setExits(s *config.Service) {
	if !c.in.Model.FollowsDocker(s) {
		return
	}
	isRunning := func(r state.Instance) bool { return r.Phase == state.Active && r.Exit == nil }
	mayFail := c.in.starts(s.Name) && !slices.ContainsFunc(c.in.State.ServiceInstances(c.in.System, s.Name), isRunning)
	for _, r := range c.instances[s.Name] {
		if r.KeepsLayer = r.Job; !r.Job {
			r.Exit, r.MayFail = c.inheritedExit(r), mayFail
		}
	}
}

// inheritedExit returns the exit of the container that r continues, or nil if r is to run.
func (c *composer) inheritedExit(r *state.InstanceSpec) *state.Exit {
	isDeployed := len(c.in.State.ServiceInstances(r.System, r.Service)) > 0
	if c.in.starts(r.Service) || c.in.Restart.of(*r) || !isDeployed && !c.in.Adapt {
		return nil
	}
	for _, old := range c.layerPredecessors(r.Service, r.Node) {
		staysElsewhere := old.Node != r.Node && slices.Contains(c.where[r.Service], old.Node)
		if old.Index != r.Index || staysElsewhere {
			continue
		}
		isChangedByPerson := !c.in.Adapt && c.in.isAbout(r.Service) && !isSameContainer(*old, *r)
		if isChangedByPerson || old.Halted != "" && r.Halted == "" {
			return nil
		}
		return old.Exit
	}
	return nil
}
