package agent

import "github.com/isonomia-mesh/isonomia/model/state"

// predecessorsOnHostNetwork returns the keys of the obsolete instances of r's service that use the network of r's node. They may
// listen on any of r's ports without declaring it, and state.WhyAlone makes them stop before r starts.
func predecessorsOnHostNetwork(s *state.State, r state.InstanceSpec) (keys []string) {
	if len(r.Spec.Ports) == 0 {
		return nil
	}
	for _, old := range s.ServiceInstances(r.System, r.Service) {
		if old.Obsolete && old.Node == r.Node && old.Spec.Launch.Container.HostNetwork {
			keys = append(keys, old.Key)
		}
	}
	return keys
}
