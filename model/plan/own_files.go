package plan

import "github.com/isonomia-mesh/isonomia/model/state"

// Arrival is a directory with an instance's own files that is replaced before the instance first starts on its node.
type Arrival struct {
	IsLayer     bool // otherwise it is the state directory
	To, From    state.OwnFiles
	IsContinued bool // it is replaced by the directory of From, and not by nothing
	IsAwaited   bool // the program is known to have written files
}

// HasSource reports whether a node that is up has the files.
func (x Arrival) HasSource(s *state.State) bool { return x.IsContinued && canLeave(s, x.From.Node) }

// Arrivals returns the directories of an instance that are replaced. The state directory belongs to the first instance on a node, and is left
// alone if it has an owner (custody), which moves it as a snapshot.
func Arrivals(s *state.State, r state.InstanceSpec) (all []Arrival) {
	if s.Instances.At(r.Key).Obsolete {
		return nil
	}
	own, from, arrives := s.ArrivingFiles(r.System, r.Slot())
	if arrives && r.LastingLayer() != "" && !own.KeepsLayer {
		all = append(all, Arrival{true, own, from, own.TakesLayer && own.Layer == r.LastingLayer(), own.Awaited})
	}
	first, from, arrives := s.ArrivingFiles(r.System, state.Slot{Service: r.Service, Node: r.Node})
	hasOwner := r.Managed && (from.Managed || from.Node == "" || s.Custody.Has(r.CustodyKey()))
	if arrives && !hasOwner && !r.OnMirror() {
		all = append(all, Arrival{false, first, from, from.Node != "" && from.Index == 0, own.Awaited})
	}
	return all
}
