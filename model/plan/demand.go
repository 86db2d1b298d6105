package plan

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// onDemand returns when an instance of a service sleeps; nil: never.
func onDemand(of *config.Service) *state.OnDemand {
	if of.OnDemand == nil {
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
	case len(r.Spec.Ports) > 0 && !r.Spec.Floating:
		c.fail(s.OnDemand.Range, fmt.Sprintf("service %q binds its port itself, so Isonomia cannot hold incoming connections while the service sleeps", s.Name),
			c.inLanguage("Remove network_mode: host, or on_demand.", `Pass the port to the program as self.port.NAME in command or env, or pass a socket with listen = "fds" in the port block.`))
	}
}
