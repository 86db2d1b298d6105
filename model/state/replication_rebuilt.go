package state

import "slices"

// WithUnprovenReplicas returns a copy of s in which all Sync replicas are Unproven. It is for a rebuilt cluster, which may have lost the log entries
// that said a replica fell behind. Commits keep waiting for these replicas, and their primaries check them again.
func (s *State) WithUnprovenReplicas() *State {
	then := *s
	for component, all := range s.Replication.All() {
		all.Replicas, all.Revision = slices.Clone(all.Replicas), s.Index
		all.CleanStops = nil // the lost log entries may have consumed these tokens
		for i := range all.Replicas {
			replica := &all.Replicas[i]
			if replica.Revision = s.Index; replica.Status == Sync {
				replica.Status, replica.Unproven = CatchingUp, true
			}
			replica.Unproven, replica.Whole = replica.Unproven || replica.Whole, false
		}
		then.Replication = then.Replication.Set(component, all)
	}
	return &then
}
