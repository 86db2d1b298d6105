package compose

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// DockerVolumeNames returns the names that Docker gives to the project's named volumes, by their service in the model.
func (m *Model) DockerVolumeNames() map[string]api.VolumeName {
	if m.project.copy != nil { // those names belong to its source
		return nil
	}
	byLabel := map[string]api.VolumeName{}
	for key, volume := range m.project.spec.Volumes {
		isDefault := !bool(volume.External) && volume.Name == m.project.spec.Name+"_"+key
		byLabel[label.Volume(key)] = api.VolumeName{Name: volume.Name, IsDefault: isDefault}
	}
	names := map[string]api.VolumeName{}
	for service, written := range m.Source.Labels {
		if name, isNamedVolume := byLabel[written]; isNamedVolume {
			names[service] = name
		}
	}
	return names
}

// Declared returns api.PlanRequest.Declared.
func (m *Model) Declared() []string {
	p := m.project
	names := slices.Concat(p.withoutReplicas, ServiceNames(state.SortedKeys(p.spec.AllServices())))
	for key := range p.spec.Volumes {
		names = append(names, toValidModelName(namedVolumePrefix+key))
	}
	for service, written := range p.deployed.Labels { // a volume whose name is ambiguous has a suffix
		if _, isDeclared := p.volumeKey(service, written); isDeclared {
			names = append(names, service)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// AddsVolumeWithChosenName reports whether the deployment adds a volume that is external, or has another name than its default one.
func (m *Model) AddsVolumeWithChosenName() bool {
	for service, name := range m.DockerVolumeNames() {
		if !name.IsDefault && (m.project.deployed.Down || m.project.deployed.service(service) == nil) {
			return true
		}
	}
	return false
}
