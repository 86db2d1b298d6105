package plan

import (
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// networkOwnerOf returns the service whose network a container shares, or "" if it shares none.
func networkOwnerOf(s *config.Service) string {
	if s.Run == nil {
		return ""
	}
	return s.Run.Launch.Container.NetworkOf
}

// dependsOnEntry returns the DependsOn entry for a dependency d of s. If s shares d's network, the entry is d's instance key, because d's successor
// has new namespaces. So s is replaced together with d, stops before d, and starts after d.
func dependsOnEntry(s *config.Service, d state.InstanceSpec) string {
	if d.Service == networkOwnerOf(s) {
		return d.Key
	}
	return placeOf(d)
}

// usesExclusiveDevice reports whether a container has a device that might be busy for a second instance.
func usesExclusiveDevice(spec state.Spec) bool {
	return len(rights.Of(spec).Devices) > 0 || spec.Launch.Container.Privileged
}
