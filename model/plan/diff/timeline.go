package diff

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

// DescribeHandBack tells the user that a take-over is cancelled, because the service's original node is back.
func DescribeHandBack(s *state.State, node string) string {
	return fmt.Sprintf("the failover to a snapshot is cancelled: %s is online again, and the service continues with all its data on that node", s.NodeName(node))
}

// DescribeTakeOverAttempt tells the user from which snapshot a service continues in the current take-over.
func DescribeTakeOverAttempt(s *state.State, component string) string {
	a := s.Custody.At(component).Attempt
	system, service, container := state.SplitCustodyKey(component)
	text := snapshots.GoesOnFrom(s, s.Snapshots.At(state.SnapshotKey(system, service, container, a.Snapshot)), a.From)
	if a.Why != "" {
		return a.Why + "; " + text
	}
	return text
}

// describeReplacedData says which data the instance r starts with, when it does not continue with the data of its predecessor old.
func (p *Plan) describeReplacedData(s *state.State, old, r state.InstanceSpec) string {
	switch c := s.Custody.At(r.CustodyKey()); {
	case c.Timeline != r.Spec.Timeline:
	case s.Replication.At(r.CustodyKey()).Forks:
		return "commits that are missing from the promoted replica are lost"
	case c.TakingOver():
		return DescribeTakeOverAttempt(s, r.CustodyKey())
	case c.Node != "" && state.Abandoned(s, old):
		return DescribeHandBack(s, c.Node)
	}
	if why, taken := describeTakeOver(s, r, old.Node); taken {
		return why
	}
	return timelines.DescribeReturn(s, r, p.Returns)
}

// describeInitialData says which data a service starts with, if the service is not deployed now.
func (p *Plan) describeInitialData(s *state.State, r state.InstanceSpec) string {
	held, kept := s.Custody.Get(r.CustodyKey())
	isImport := r.Spec.Timeline == fmt.Sprintf(timelines.ImportTimelineFormat, p.Base+1)
	returns := slices.ContainsFunc(p.Returns, func(x state.Return) bool { return x.Service == r.Service && x.Snapshot != "" })
	switch {
	case isImport && kept:
		return "the service starts with the imported data; its previous data is kept as a snapshot"
	case isImport:
		return "the service starts with the imported data"
	case returns:
		return timelines.DescribeReturn(s, r, p.Returns)
	case s.ConversionSource(r) != "":
		_, holder, _ := state.SplitCustodyKey(s.ConversionSource(r))
		return "it gets the data of " + holder + ", because replicas are being added or removed"
	case !r.Managed || !kept:
		return "it is new"
	case s.IsLost(r.CustodyKey()):
		return fmt.Sprintf("the service's data was lost with node %s, so the service waits until you run isonomia restore %s to restore a snapshot, or the same command with --empty to start without data", s.NodeName(held.LostWith), r.Service)
	}
	if snap, loads := s.SnapshotByID(r.CustodyKey(), cmp.Or(held.Wanted, held.Snapshot)); loads {
		return fmt.Sprintf("the service starts with the data of its snapshot %d, taken at %s", snap.Generation, snap.At.Format(time.RFC3339))
	}
	return "the service starts with its existing data on " + s.NodeName(held.Node)
}

// describeDataMove says how the data of the instance old gets to its successor r. It returns "" if no data moves.
func describeDataMove(s *state.State, old, r state.InstanceSpec) string {
	held, all := s.Custody.At(r.CustodyKey()), s.Replication.At(r.CustodyKey())
	switch {
	case !r.Managed:
	case r.Spec.HostPath != "" && old.Node != r.Node && old.Spec.Timeline == r.Spec.Timeline:
		return "no files are copied: those on " + s.NodeName(r.Node) + " become the data"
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
		return "its data moves with it"
	case slices.Contains(all.Nodes(state.Sync), r.Node):
		return fmt.Sprintf("switchover to the replica on %s", s.NodeName(r.Node))
	default:
		return fmt.Sprintf("switchover, once a replica on %s is in sync", s.NodeName(r.Node))
	}
	return ""
}
