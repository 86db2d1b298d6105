package plan

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// timeZoneVersion is the State version from which every member knows OnDemand.TimeZone.
const timeZoneVersion = 8

// onDemand returns when an instance of a service sleeps; nil: never.
func onDemand(s *state.State, of *config.Service) *state.OnDemand {
	if of.OnDemand == nil || s.Version < 3 {
		return nil
	}
	d := of.OnDemand
	return &state.OnDemand{Idle: d.Idle, MinUptime: d.MinUptime, MaxAge: d.MaxAge, MaxMemory: d.MaxMemory,
		Schedule: d.Schedule, Every: d.Every, TimeZone: d.TimeZone, Queue: d.Queue, Stored: d.Stored}
}

// checkOnDemand refuses an on-demand service whose connections the keeper could not hold while it sleeps.
func (c *composer) checkOnDemand(s *config.Service, r state.InstanceSpec) {
	switch {
	case s.OnDemand == nil || c.in.Adapt:
	case c.in.State.Version < 3:
		c.fail(s.OnDemand.Range, fmt.Sprintf("service %q cannot use on_demand yet, because a node of the cluster runs an older release", s.Name),
			"Upgrade all nodes first. To see the release of each node, run isonomia members.")
	case s.OnDemand.TimeZone != "" && c.in.State.Version < timeZoneVersion:
		c.fail(s.OnDemand.Range, fmt.Sprintf("service %q sets time_zone, which not all nodes support yet", s.Name), upgradeHint)
	case len(r.Spec.Ports) > 0 && !r.Spec.Floating:
		c.fail(s.OnDemand.Range, fmt.Sprintf("service %q binds its port itself, so Isonomia cannot hold incoming connections while the service sleeps", s.Name),
			`Pass the port to the program as self.port.NAME in command or env, or pass a socket with listen = "fds" in the port block.`)
	}
}
