package diff

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan/internal/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// describeDataMove says how the data of the instance old gets to its successor r. It returns "" if no data moves.
func describeDataMove(s *state.State, old, r state.InstanceSpec) string {
	held, all := s.Custody.At(r.CustodyKey()), s.Replication.At(r.CustodyKey())
	switch {
	case !r.Managed:
	case r.OnMirror() && old.OnMirror():
		return "its data moves with the mirrored disk"
	case r.OnMirror():
		return "its data moves onto the mirror"
	case old.OnMirror():
		return "its data moves off the mirror"
	case r.Carrier != old.Carrier:
		return fmt.Sprintf("its data is dumped, and loaded into %s", query.CarrierName(r.Carrier))
	case r.Carrier != "":
		return "its data moves with " + r.Guest
	case all.Promoting && all.Primary == r.Node:
		return fmt.Sprintf("the replica on %s is promoted", s.NodeName(r.Node))
	case held.Node != old.Node:
	case !r.Replicates || old.Halted != "" || old.Spec.Timeline != r.Spec.Timeline:
		return "its state moves with it"
	case slices.Contains(all.Nodes(state.Sync), r.Node):
		return fmt.Sprintf("switchover to the replica on %s", s.NodeName(r.Node))
	default:
		return fmt.Sprintf("switchover, once a replica on %s is in sync", s.NodeName(r.Node))
	}
	return ""
}
