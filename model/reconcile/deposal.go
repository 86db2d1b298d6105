package reconcile

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// SuspectPatience is how long a primary must have been healthy before it may return to a node on which it has failed (a suspect).
const SuspectPatience = 10 * time.Minute

// Successors returns the nodes that could automatically replace a failing primary whose node is up, without losing commits, the best first. Nodes on
// which the primary has failed before are excluded, so a fault that follows the primary tries each node only once. They are allowed if the cause is
// tied to the current node, such as lost WAL or a broken disk.
func Successors(s *state.State, component string) []string {
	all := s.Replication.At(component)
	cannotStay := all.Behind || all.Cause == MirrorDiskFails || all.Cause == MirrorYields || s.Nodes.At(all.Primary).HasBrokenDisk() || isServerMoving(s, component)
	return slices.DeleteFunc(BestCopies(s, component, nil), func(id string) bool {
		replica, _ := all.Replica(id)
		return !replica.HasAll() || replica.Problem != "" || s.Nodes.At(id).Sick != "" || slices.Contains(all.Suspects, id) && !cannotStay
	})
}

// isServerMoving reports whether a replicated server must move to another node, for example after a drain.
func isServerMoving(s *state.State, component string) bool {
	server, _ := ReplicatedServer(s, component)
	return server.Node == s.Replication.At(component).Primary && state.MustMove(s, server.InstanceSpec)
}

// MayDepose reports whether a replica would replace the primary automatically if the primary could not commit.
func MayDepose(s *state.State, component string) bool {
	_, runs := ReplicatedServer(s, component)
	allowed := s.PolicyOf(component).FailsOver() || isServerMoving(s, component) || s.Replication.At(component).Cause == MirrorYields
	return runs && allowed && len(Successors(s, component)) > 0
}

// deposeOrReinstatePrimaries deposes failing primaries, undoes that when the failure or all successors are gone, and clears the list of suspect nodes.
func (d *decision) deposeOrReinstatePrimaries() {
	for component, all := range d.s.Replication.All() {
		isWell := all.Failure == "" && !all.Promoting && all.Primary != ""
		awaitsClone := slices.ContainsFunc(all.Nodes(state.Async), func(id string) bool { return slices.Contains(all.Suspects, id) })
		switch {
		case all.Deposed != (all.Failure != "" && MayDepose(d.s, component)):
			d.cmds = append(d.cmds, state.Depose{Component: component, Base: all.Revision, Undo: all.Deposed})
		case len(all.Suspects) > 0 && isWell && d.hasConditionLasted("well/"+component+"/"+all.Primary, SuspectPatience) && !awaitsClone:
			d.cmds = append(d.cmds, state.Acquit{Component: component, Base: all.Revision})
		}
	}
}
