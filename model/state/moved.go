package state

// RowGeneration is the former name of InstanceGeneration, from release 1ccab31.
//
// Deprecated: Use InstanceGeneration.
func (s *State) RowGeneration(r Instance) uint64 { return s.InstanceGeneration(r) }

// SystemRows is the former name of SystemInstances, from release 1ccab31.
//
// Deprecated: Use SystemInstances.
func (s *State) SystemRows(system string) []Instance { return s.SystemInstances(system) }

// ServiceRows is the former name of ServiceInstances, from release 1ccab31.
//
// Deprecated: Use ServiceInstances.
func (s *State) ServiceRows(system, service string) []Instance {
	return s.ServiceInstances(system, service)
}
