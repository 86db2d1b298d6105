package plan

import (
	"cmp"
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/quantity"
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

// demand records that the OnDemand of an existing instance changes.
func (p *Plan) demand(r state.InstanceSpec) {
	p.Demands = append(p.Demands, state.Demand{Instance: r.Key, OnDemand: r.OnDemand})
	why := describeDemand(r.OnDemand)
	p.Changes = append(p.Changes, Change{Action: ActChange, Service: r.Service, Node: r.Node, Reasons: []string{why}})
}

// tellStored returns a warning for each new or changed instance with on_idle = "snapshot": its clients must wait for a restore.
func (p *Plan) tellStored(s *state.State, wanted specs) (lines []string) {
	var changed []*state.InstanceSpec
	for i := range p.Added {
		changed = append(changed, &p.Added[i])
	}
	for _, d := range p.Demands {
		changed = append(changed, wanted[d.Instance])
	}
	for _, r := range changed {
		if r.OnDemand == nil || !r.OnDemand.Stored {
			continue
		}
		size := ""
		if snap, ok := s.NewestSnapshot(r.CustodyKey(), nil); ok {
			size = fmt.Sprintf(", %d MB now,", (snap.Size+1<<20-1)>>20)
		}
		lines = append(lines, fmt.Sprintf("while %s sleeps, its data%s is kept only as a snapshot, so the next client must wait until the data is restored", r.Service, size))
	}
	return lines
}

// describeDemand says for people when an instance runs.
func describeDemand(d *state.OnDemand) string {
	switch {
	case d == nil:
		return "the service runs all the time"
	case d.Schedule != "":
		return fmt.Sprintf("the service runs on the schedule %q (time zone %s)", d.Schedule, cmp.Or(d.TimeZone, "UTC"))
	case d.TimeZone != "":
		return fmt.Sprintf("the service runs every %s (time zone %s)", quantity.Duration(d.Every), d.TimeZone)
	case d.Every > 0:
		return fmt.Sprintf("the service runs every %s", quantity.Duration(d.Every))
	}
	text := fmt.Sprintf("the service starts when a client connects, and sleeps after %s without use", quantity.Duration(d.Idle))
	if d.Stored {
		text += ", with its data kept as a snapshot"
	}
	return text
}
