package view

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// AddVolumes lists the named volumes of a Compose project that are deployed or still have data.
func AddVolumes(status *api.Status, s *state.State) {
	labels := label.Set{Services: status.Labels}
	users := map[string][]string{}
	for r := range s.SystemRefs(status.System) {
		for _, on := range r.DependsOn {
			if other := query.DependencyService(on, s.Specs.Ref(on)); !r.Obsolete && !labels.IsStorage(r.Service) {
				users[other] = append(users[other], r.Service)
			}
		}
	}
	names := state.VolumeNamesOf(s, status.System)
	for _, service := range state.SortedKeys(state.ExistingVolumes(s, status.System)) {
		if key, isVolume := strings.CutPrefix(status.Labels[service], label.Volume("")); isVolume && !volumes.IsAnonymousName(service) && !volumes.IsFormerHostPath(service) {
			status.Volumes = append(status.Volumes, api.NamedVolume{Key: key, Service: service, DockerName: names[service].Name,
				UsedBy: slices.Compact(slices.Sorted(slices.Values(users[service])))})
		}
	}
}
