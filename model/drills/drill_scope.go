package drills

import (
	"fmt"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// drillMemoryPercent is the share of a node's available memory that a restore drill may use, because production runs on the same node.
const drillMemoryPercent = 75

// DrillScope lists the services that a restore drill starts. It always includes the service under test (Subject) and its dependencies.
type DrillScope struct {
	Subject state.InstanceSpec
	LeftOut map[string]string // the reason why each omitted service is left out, by service name

	backupState *state.State
	parts       []serviceWithDependencies // the service under test first, then the other volumes and databases, then the programs
}

// serviceWithDependencies is a service with the instances that it needs in a restore drill. The drill runs either all of them or none.
type serviceWithDependencies struct {
	service string
	members []state.InstanceSpec
}

// ScopeOfDrill selects what a restore drill of subject starts: subject, and the given services that a sandbox can run. then is the backup's State.
func ScopeOfDrill(then *state.State, subject state.InstanceSpec, services []string) DrillScope {
	d := DrillScope{Subject: subject, LeftOut: map[string]string{}, backupState: then}
	var stores, programs []state.InstanceSpec
	idle := map[string]string{}
	for _, service := range services {
		r, deployed := representativeInstance(then, subject.System, service)
		if !deployed || service == subject.Service || r.IsMirror() {
			continue
		}
		if isStoppedOrFailed(r) {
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
		if snapshots.Verifiable(r.Spec.Type) || r.Key == subject.Key {
			d.parts = append(d.parts, serviceWithDependencies{r.Service, members})
		}
	}
	return d.Without(idle)
}

func isStoppedOrFailed(r state.Instance) bool {
	return !r.IsJob() && (r.Halted != "" || r.Phase == state.Failed)
}

// representativeInstance returns the instance that represents a service in a drill, preferably a running one.
func representativeInstance(s *state.State, system, service string) (best state.Instance, found bool) {
	for _, r := range s.ServiceInstances(system, service) {
		if !r.Obsolete && !r.IsSaver() && (!found || isStoppedOrFailed(best)) {
			best = r
			found = true
		}
	}
	return best, found
}

// Own returns the instances that a restore drill always starts: the service under test and the services that it needs.
func (d DrillScope) Own() []state.InstanceSpec { return d.parts[0].members }

// IsOwn reports whether a service is the one that a restore drill tests, or is needed by that service.
func (d DrillScope) IsOwn(service string) bool { return containsService(d.Own(), service) }

// Members returns one instance of each service in the drill, in start order. The instances of Own come first.
func (d DrillScope) Members() (all []state.InstanceSpec) {
	for _, part := range d.parts {
		all = append(all, part.instancesNotIn(all)...)
	}
	return all
}

func (p serviceWithDependencies) instancesNotIn(taken []state.InstanceSpec) []state.InstanceSpec {
	return slices.DeleteFunc(slices.Clone(p.members), func(r state.InstanceSpec) bool { return containsService(taken, r.Service) })
}

func containsService(all []state.InstanceSpec, service string) bool {
	return slices.ContainsFunc(all, func(r state.InstanceSpec) bool { return r.Service == service })
}

// Verifier returns the service that runs the verify command of a volume or database, or "" if the restore drill does not test that data.
func (d DrillScope) Verifier(store string) string {
	for _, part := range d.parts {
		if part.service == store && d.LeftOut[store] == "" && len(part.members) > 0 {
			return part.members[len(part.members)-1].Service
		}
	}
	return ""
}

// omitServicesByReason drops each service for which against returns a reason. against gets the instances kept so far, and those the service adds.
func (d DrillScope) omitServicesByReason(against func(service string, taken, added []state.InstanceSpec) string) DrillScope {
	kept := d
	kept.parts = slices.Clone(d.parts[:1])
	kept.LeftOut = maps.Clone(d.LeftOut)
	taken := slices.Clone(d.Own())
	for _, part := range d.parts[1:] {
		added := part.instancesNotIn(taken)
		if why := against(part.service, taken, added); why != "" && len(added) > 0 {
			kept.LeftOut[part.service] = why
			continue
		}
		kept.parts = append(kept.parts, part)
		taken = append(taken, added...)
	}
	return kept
}

// Without leaves out of the drill the services in reasons, and all services that need them.
func (d DrillScope) Without(reasons map[string]string) DrillScope {
	return d.omitServicesByReason(func(service string, _, added []state.InstanceSpec) string {
		for _, r := range added {
			if why := reasons[r.Service]; why != "" && reasons[service] == "" {
				return "the service needs " + r.Service
			}
		}
		return reasons[service]
	})
}

// OnlyOwn limits a restore drill to the service under test and the services that it needs, and records why all others are left out.
func (d DrillScope) OnlyOwn(why string) DrillScope {
	return d.omitServicesByReason(func(string, []state.InstanceSpec, []state.InstanceSpec) string { return why })
}

// WithoutRefused leaves out each service for whose instances refusal returns a reason. then is the backup's State.
func (d DrillScope) WithoutRefused(refusal func(then *state.State, members []state.InstanceSpec) string) DrillScope {
	return d.omitServicesByReason(func(_ string, _, added []state.InstanceSpec) string { return refusal(d.backupState, added) })
}

// DrillRoom has a node's free disk space and memory for a restore drill, and what each service needs of them, all in bytes.
type DrillRoom struct {
	Node         string
	Disk, Memory int64
	Data         map[string]int64 // size of each service's data
	Packages     map[string]int64 // size of each package, by tree id
	Used         map[string]int64 // memory that each service uses in production
}

// Within leaves out of the drill the services that do not fit into a node's free disk space and memory.
func (d DrillScope) Within(room DrillRoom) DrillScope {
	return d.omitServicesByReason(func(_ string, taken, added []state.InstanceSpec) string {
		return room.describeDiskOrMemoryShortage(slices.Concat(taken, added))
	})
}

func (room DrillRoom) describeDiskOrMemoryShortage(members []state.InstanceSpec) string {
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

// Prerequisites returns the services that a service depends on, directly or indirectly.
func (d DrillScope) Prerequisites(service string) (all []string) {
	var visit func(r state.Instance)
	visit = func(r state.Instance) {
		for _, on := range r.DependsOn {
			if next, ok := d.backupState.Dependency(on); ok && !next.IsMirror() && !slices.Contains(all, next.Service) {
				all = append(all, next.Service)
				visit(next)
			}
		}
	}
	visit(d.instanceInBackup(service))
	return all
}

func (d DrillScope) instanceInBackup(service string) state.Instance {
	r, _ := representativeInstance(d.backupState, d.Subject.System, service)
	return r
}
