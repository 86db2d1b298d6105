package query

import (
	"cmp"
	"maps"
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// CarrierName returns, for messages, the name of the server that hosts a database, given the server's key in State.Custody.
func CarrierName(carrier string) string {
	_, server, _ := state.SplitCustodyKey(carrier)
	return cmp.Or(server, "another server")
}

// SpecWithoutCarrierSettings returns the spec of a database without the settings that come from the server which hosts it (its carrier).
func SpecWithoutCarrierSettings(r state.InstanceSpec) state.Spec {
	if r.Server() != "" {
		r.Spec.Settings = maps.Clone(r.Spec.Settings)
		for _, name := range types.CarrierSettings() {
			delete(r.Spec.Settings, name.String())
		}
	}
	return r.Spec
}

// HostsDatabases reports whether r is a server whose databases are services of their own, which are saved and restored separately.
func HostsDatabases(r state.InstanceSpec) bool {
	return types.Of(r.Spec.Type).Carries != "" && !r.IsImageServer()
}

// ConvertedTimelinePrefix starts the timeline name of a volume whose data came from a replicated server. The volume's earlier snapshots are outdated.
const ConvertedTimelinePrefix = "converted "

// MajorVersion returns the major version in a database server's settings, or 0 if it has none.
func MajorVersion(r state.InstanceSpec) int {
	typ := types.Of(r.Spec.Type)
	if !typ.HasMajor() {
		return 0
	}
	v, _ := strconv.Atoi(typ.Major.In(r.Spec.Settings))
	return v
}

// NewestInstance returns the instance that holds a component (a service's data) in the newest generation, or the zero value.
func NewestInstance(s *state.State, component string) state.InstanceSpec {
	system, service, container := state.SplitCustodyKey(component)
	for _, r := range s.ServiceInstances(system, service) {
		if !r.Obsolete && r.Container == container {
			return r.InstanceSpec
		}
	}
	return state.InstanceSpec{}
}

// DependencyService returns the service that an entry of DependsOn refers to. If the entry is an instance key, byKey is that instance, or nil.
func DependencyService(on string, byKey *state.InstanceSpec) string {
	if _, service, _, _, ok := state.SplitPlace(on); ok || byKey == nil {
		return service
	}
	return byKey.Service
}

// IntentInstances returns the instances of a deployment's (intent's) last generation. complete is false if State no longer stores all of them.
func IntentInstances(s *state.State, in state.Intent) (specs []state.InstanceSpec, complete bool) {
	specs = []state.InstanceSpec{}
	keys, complete := s.Manifest(in.System, in.Last)
	for _, k := range keys {
		r, have := s.SpecAt(k, in.Last)
		complete = complete && have
		specs = append(specs, r)
	}
	return specs, complete
}

// StoppedBy returns the person who stopped a service, or "".
func StoppedBy(s *state.State, system, service string) string {
	for _, r := range s.ServiceInstances(system, service) {
		if !r.Obsolete && r.Halted != "" {
			return r.Halted
		}
	}
	return ""
}

// NodesForContainers returns the fewest nodes that can run a number of containers, if each runs the same number, which is at most mostPerNode.
func NodesForContainers(total, mostPerNode int) int {
	each := min(mostPerNode, total)
	for total%each != 0 {
		each--
	}
	return total / each
}
