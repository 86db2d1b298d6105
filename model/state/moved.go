package state

// RowGeneration is the name of InstanceGeneration in release 1ccab31.
//
// Deprecated: Use InstanceGeneration.
func (s *State) RowGeneration(r Instance) uint64 { return s.InstanceGeneration(r) }

// SystemRows is the name of SystemInstances in release 1ccab31.
//
// Deprecated: Use SystemInstances.
func (s *State) SystemRows(system string) []Instance { return s.SystemInstances(system) }

// ServiceRows is the name of ServiceInstances in release 1ccab31.
//
// Deprecated: Use ServiceInstances.
func (s *State) ServiceRows(system, service string) []Instance {
	return s.ServiceInstances(system, service)
}
