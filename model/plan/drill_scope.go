package plan

import (
	"fmt"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// drillMemoryPercent is how much of a node's available memory a drill plans with. Production runs beside it.
const drillMemoryPercent = 75

// DrillScope is what a drill takes of an application. The subject's own part is always in it.
type DrillScope struct {
	Subject state.InstanceSpec
	LeftOut map[string]string // why, by service

	then  *state.State
	parts []drillPart // the subject's, those of other stores, and the rest
}

// drillPart is a service with its DrillMembers. It is taken or left out as one.
type drillPart struct {
	service string
	members []state.InstanceSpec
}

// ScopeOfDrill returns the scope with the subject, and all of these services that a sandbox can run. then is the backup's State.
func ScopeOfDrill(then *state.State, subject state.InstanceSpec, services []string) DrillScope {
	d := DrillScope{Subject: subject, LeftOut: map[string]string{}, then: then}
	var stores, programs []state.InstanceSpec
	idle := map[string]string{}
	for _, service := range services {
		r, deployed := drilledInstance(then, subject.System, service)
		if !deployed || service == subject.Service || r.IsMirror() {
			continue
		}
		if isIdle(r) {
			idle[service] = "the service was not running at the time of the backup"
		}
		switch isJob := r.Spec.Type == types.Job || r.IsJob(); {
		case r.Managed:
			stores = append(stores, r.InstanceSpec)
		case !isJob && r.Spec.Type != types.Package:
			programs = append(programs, r.InstanceSpec)
		}
	}
	for _, r := range slices.Concat([]state.InstanceSpec{subject}, stores, programs) {
		members, unconfined := DrillMembers(then, r)
		for _, service := range unconfined {
			d.LeftOut[service] = "the service cannot be isolated from production"
		}
		if Verifiable(r.Spec.Type) || r.Key == subject.Key {
			d.parts = append(d.parts, drillPart{r.Service, members})
		}
	}
	return d.Without(idle)
}

func isIdle(r state.Instance) bool {
	return !r.IsJob() && (r.Halted != "" || r.Phase == state.Failed)
}

// drilledInstance returns the instance that stands for a service, if possible one that runs.
func drilledInstance(s *state.State, system, service string) (best state.Instance, found bool) {
	for _, r := range s.ServiceInstances(system, service) {
		if !r.Obsolete && !r.IsSaver() && (!found || isIdle(best)) {
			best = r
			found = true
		}
	}
	return best, found
}

// Own returns the members of the subject's part.
func (d DrillScope) Own() []state.InstanceSpec { return d.parts[0].members }

// IsOwn reports whether a service is in the subject's part.
func (d DrillScope) IsOwn(service string) bool { return namesService(d.Own(), service) }

// Members returns one instance of each service, behind those that it depends on. Own comes first.
func (d DrillScope) Members() (all []state.InstanceSpec) {
	for _, part := range d.parts {
		all = append(all, part.beyond(all)...)
	}
	return all
}

func (p drillPart) beyond(taken []state.InstanceSpec) []state.InstanceSpec {
	return slices.DeleteFunc(slices.Clone(p.members), func(r state.InstanceSpec) bool { return namesService(taken, r.Service) })
}

func namesService(all []state.InstanceSpec, service string) bool {
	return slices.ContainsFunc(all, func(r state.InstanceSpec) bool { return r.Service == service })
}

// Verifier returns the member in which a store's verify command runs; "" if the drill does not test that store.
func (d DrillScope) Verifier(store string) string {
	for _, part := range d.parts {
		if part.service == store && d.LeftOut[store] == "" && len(part.members) > 0 {
			return part.members[len(part.members)-1].Service
		}
	}
	return ""
}

// filter leaves out the parts against which there is a reason. added are the members that a part brings beyond those taken.
func (d DrillScope) filter(against func(service string, taken, added []state.InstanceSpec) string) DrillScope {
	kept := d
	kept.parts = slices.Clone(d.parts[:1])
	kept.LeftOut = maps.Clone(d.LeftOut)
	taken := slices.Clone(d.Own())
	for _, part := range d.parts[1:] {
		added := part.beyond(taken)
		if why := against(part.service, taken, added); why != "" && len(added) > 0 {
			kept.LeftOut[part.service] = why
			continue
		}
		kept.parts = append(kept.parts, part)
		taken = append(taken, added...)
	}
	return kept
}

// Without leaves out some services, each for its reason, and all that need them.
func (d DrillScope) Without(reasons map[string]string) DrillScope {
	return d.filter(func(service string, _, added []state.InstanceSpec) string {
		for _, r := range added {
			if why := reasons[r.Service]; why != "" && reasons[service] == "" {
				return "the service needs " + r.Service
			}
		}
		return reasons[service]
	})
}

// OnlyOwn leaves out all but the subject's part.
func (d DrillScope) OnlyOwn(why string) DrillScope {
	return d.filter(func(string, []state.InstanceSpec, []state.InstanceSpec) string { return why })
}

// AllowedOn leaves out what a node may not have or cannot run. s is the present State.
func (d DrillScope) AllowedOn(s *state.State, n state.Node) DrillScope {
	return d.filter(func(_ string, _, added []state.InstanceSpec) string {
		if why := WhyNoDrill(s, d.then, added, n); why != "" {
			return "on " + n.Name + ": " + why
		}
		return ""
	})
}

// DrillRoom is what a node has free for a drill, and what members take of that, in bytes.
type DrillRoom struct {
	Node         string // name
	Disk, Memory int64
	Data         map[string]int64 // by service
	Packages     map[string]int64 // by tree
	Used         map[string]int64 // memory in production, by service
}

// Within leaves out the parts for which a node has no room.
func (d DrillScope) Within(room DrillRoom) DrillScope {
	return d.filter(func(_ string, taken, added []state.InstanceSpec) string {
		return room.shortage(slices.Concat(taken, added))
	})
}

func (room DrillRoom) shortage(members []state.InstanceSpec) string {
	const short = "with this service, the restore drill needs %d MiB of %s, but %s has only %d MiB available"
	var disk, memory int64
	counted := map[string]bool{}
	for _, r := range members {
		disk += room.Data[r.Service]
		memory += max(room.Used[r.Service], r.Needs[state.AttrMemory]/1000)
		for _, tree := range r.Spec.Packages() {
			if !counted[tree] {
				disk += room.Packages[tree]
			}
			counted[tree] = true
		}
	}
	if disk > room.Disk {
		return fmt.Sprintf(short, disk>>20, "disk", room.Node, max(room.Disk, 0)>>20)
	}
	if spare := room.Memory / 100 * drillMemoryPercent; memory > spare {
		return fmt.Sprintf(short, memory>>20, "memory", room.Node, spare>>20)
	}
	return ""
}

// Prerequisites returns the services that one depends on, also through others.
func (d DrillScope) Prerequisites(service string) (all []string) {
	var visit func(r state.Instance)
	visit = func(r state.Instance) {
		for _, on := range r.DependsOn {
			if next, ok := d.then.Dependency(on); ok && !next.IsMirror() && !slices.Contains(all, next.Service) {
				all = append(all, next.Service)
				visit(next)
			}
		}
	}
	visit(d.instance(service))
	return all
}

func (d DrillScope) instance(service string) state.Instance {
	r, _ := drilledInstance(d.then, d.Subject.System, service)
	return r
}
