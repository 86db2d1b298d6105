package view

import (
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// Labels returns the names that a system's Compose file uses for its services and volumes. That includes the volumes of earlier deployments,
// because their data and snapshots outlive them. planned are sources that are not deployed yet.
func Labels(s *state.State, system string, planned ...state.Source) label.Set {
	var labels label.Set
	if last, _ := query.LastModel(s, system); !isHCLSource(last.Source) {
		recorded := map[string]string{}
		for service, record := range s.DataRecordsOf(system) {
			if record.Label != "" {
				recorded[service] = record.Label
			}
		}
		if len(recorded) > 0 {
			labels = label.Set{Compose: true, Services: recorded}
		}
		labels = labels.With(labelsOf(last.Source))
	}
	for _, source := range planned {
		if isHCLSource(source) {
			return label.Set{}
		}
		labels = labels.With(labelsOf(source))
	}
	if labels.Compose {
		labels.HasData = func(service string) bool {
			_, err := reconcile.StateInstance(s, system, service)
			return err == nil || len(s.ServiceSnapshots(system, service)) > 0
		}
	}
	return labels
}

// Reader returns what prepares a node's messages about a system, or about the cluster if system is "". The default system is named in commands only if
// there are others, because some commands then insist on a name.
func Reader(s *state.State, system string, planned ...state.Source) message.Reader {
	r := message.Reader{System: system, Labels: Labels(s, system, planned...), LabelsOf: func(other string) label.Set { return Labels(s, other) }}
	if system == api.DefaultSystem && s.Systems.Len() <= 1 {
		r.System = ""
	}
	return r
}

// Prepare is Reader.Prepare for a single text.
func Prepare(s *state.State, system, text string) string {
	if text == "" {
		return ""
	}
	return Reader(s, system).Prepare(text)
}

// KnownServices returns the services of a system that have an instance in any kept deployment, or have left data.
func KnownServices(s *state.State, system string) map[string]bool {
	known := map[string]bool{}
	for _, spec := range s.Specs.Refs("") {
		if spec.System == system {
			known[spec.Service] = true
		}
	}
	for key := range s.Custody.Refs(system + "/") {
		_, service, _ := state.SplitCustodyKey(key)
		known[service] = true
	}
	return known
}

// typedNames returns the name that a user types for each labelled service.
func typedNames(s *state.State, system string, labels label.Set) map[string]string {
	if len(labels.Services) == 0 {
		return nil
	}
	names, known := map[string]string{}, KnownServices(s, system)
	for service := range labels.Services {
		if names[service] = labels.Name(service); labels.Resolve(names[service], func(name string) bool { return known[name] }) != service {
			names[service] = labels.ExplicitName(service)
		}
	}
	return names
}

// isHCLSource reports whether a source is an HCL model, as opposed to a Compose project or the empty source of an undeploy.
func isHCLSource(source state.Source) bool {
	return len(source.Files) > 0 && !query.IsComposeProject(source)
}

func labelsOf(source state.Source) label.Set {
	return label.Set{Compose: query.IsComposeProject(source), Services: source.Labels}
}

// containerPorts returns the port numbers inside the container for an instance's ports. It returns nil outside a Compose project.
func containerPorts(labels label.Set, ports map[string]int) (numbers map[string]int) {
	for name := range ports {
		if number := labels.ContainerPort(name); number != 0 {
			if numbers == nil {
				numbers = map[string]int{}
			}
			numbers[name] = number
		}
	}
	return numbers
}

// PreparePlan prepares the texts of a plan, and adds the names that the Compose file uses.
func PreparePlan(p *api.Plan, reader message.Reader) {
	labels := reader.Labels
	p.Warnings, p.Notes = reader.PrepareAll(p.Warnings), reader.PrepareAll(p.Notes)
	for i := range p.Changes {
		change := &p.Changes[i]
		change.Label = labels.Services[change.Service]
		change.Pause, change.Reasons = reader.Prepare(change.Pause), reader.PrepareAll(change.Reasons)
	}
	for _, ports := range [][]api.Reservation{p.Ports, p.Released, p.Public} {
		for i := range ports {
			ports[i].Label, ports[i].ContainerPort = labels.Services[ports[i].Service], labels.ContainerPort(ports[i].Name)
		}
	}
	for i := range p.Placements {
		placement := &p.Placements[i]
		placement.Label = labels.Services[placement.Service]
		for _, reasons := range [][]api.NodeReason{placement.On, placement.Not} {
			for j := range reasons {
				reasons[j].Why = reader.Prepare(reasons[j].Why)
			}
		}
	}
}

func PrepareActionPlan(p *api.ActionPlan, reader message.Reader) {
	p.Summary, p.Steps, p.Warnings = reader.Prepare(p.Summary), reader.PrepareAll(p.Steps), reader.PrepareAll(p.Warnings)
}

func LabelDisks(s *state.State, disks []api.ServiceDisk) {
	for i, d := range disks {
		disks[i].Label = Labels(s, d.System).Services[d.Service]
	}
}

func LabelEvent(s *state.State, e api.Event) api.Event {
	reader := Reader(s, e.System)
	e.Label = reader.Labels.Services[e.Service]
	if e.Kind == api.EventAudit { // its message quotes the request
		e.Summary = reader.Prepare(e.Summary)
	} else {
		e.Message = reader.Prepare(e.Message)
	}
	return e
}
