package view

import (
	"github.com/isonomia-mesh/isonomia/internal/text/label"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Labels returns the names that a system's Compose file uses for its services and volumes. Earlier deployments count too, because a volume's data and
// snapshots outlive it. planned are sources that are not deployed yet.
func Labels(s *state.State, system string, planned ...state.Source) label.Set {
	var labels label.Set
	for number := s.Systems.At(system).Intent; ; number-- {
		in, kept := s.Intent(system, number)
		if !kept || isHCLSource(in.Source) {
			break
		}
		labels = labelsOf(in.Source).With(labels)
	}
	for _, source := range planned {
		if isHCLSource(source) {
			return label.Set{}
		}
		labels = labels.With(labelsOf(source))
	}
	return labels
}

// isHCLSource reports whether a source is an HCL model, as opposed to a Compose project or the empty source of an undeploy.
func isHCLSource(source state.Source) bool {
	return len(source.Files) > 0 && !plan.IsComposeProject(source)
}

func labelsOf(source state.Source) label.Set {
	return label.Set{Compose: plan.IsComposeProject(source), Services: source.Labels}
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
