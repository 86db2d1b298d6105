package reconcile

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ReplicaTimeout is how long commits wait for a replica that makes no progress, although its node is up.
const ReplicaTimeout = 5 * time.Second

// Stream is what a primary observes of one replica.
type Stream struct {
	// Near says that the replica streams, and lags so little that commits may wait for it.
	Near bool
	// Stalled is how long it has been disconnected, or behind without flushing anything. Time in which the primary did
	// not run does not count.
	Stalled time.Duration
	// CaughtUp is the Replica.Revision for which the replica has flushed a record that the primary wrote after that
	// revision's CommitRule had taken effect; 0 = none.
	CaughtUp uint64
}

// ReplicaMarks returns what the node of a running primary should propose. streams are by node id.
func ReplicaMarks(s *state.State, component, self string, streams map[string]Stream, soleVoter bool) (cmds []state.MarkReplica) {
	all := s.Replication.At(component)
	if all.Primary != self || s.Nodes.At(self).Down || all.Deposed || all.Behind {
		return nil
	}
	failed := func(node string) bool { // a standby outlives its agent, so only commits that wait are urgent
		return streams[node].Stalled >= ReplicaTimeout || streams[node].Stalled > 0 && s.Nodes.At(node).Down
	}
	// With strict, nothing is gained by giving up the last replicas: commits would wait all the same.
	keepsLast := s.PolicyOf(component).Strict && len(slices.DeleteFunc(all.Nodes(state.Sync), failed)) == 0
	for _, replica := range all.Replicas {
		mark := state.MarkReplica{Component: component, Node: self, Replica: replica.Node, Base: replica.Revision}
		switch stream := streams[replica.Node]; {
		case failed(replica.Node) && (replica.Status == state.CatchingUp || replica.Status == state.Sync && !keepsLast):
			mark.Status = state.Async
		case failed(replica.Node) || s.Nodes.At(replica.Node).Down:
		case replica.Status == state.Async && stream.Near:
			mark.Status = state.CatchingUp
		case replica.Status == state.CatchingUp && stream.CaughtUp == replica.Revision && (soleVoter || !awaitsLease(s, component, self)):
			mark.Status = state.Sync
		}
		if mark.Status != "" {
			cmds = append(cmds, mark)
		}
	}
	return cmds
}

// ShouldCatchUp reports whether a replica is of no use yet, although its primary serves. Only then may what keeps it from
// streaming count against it: a fault of the primary must not cost that its successor.
func ShouldCatchUp(s *state.State, component, node string) bool {
	all := s.Replication.At(component)
	replica, _ := all.Replica(node)
	server, _ := ReplicatedServer(s, component)
	serves := server.Node == all.Primary && server.Phase == state.Active && all.Failure == "" && s.Nodes.At(all.Primary).Away == 0
	return serves && replica.Status == state.Async && !replica.Whole && !replica.Unproven
}

// awaitsLease reports whether the primary still runs without a lease, as it does while it has no replica. A replica that counted
// as Sync meanwhile could not be promoted.
func awaitsLease(s *state.State, component, self string) bool {
	key := state.LeaseKeyOf(component)
	unlimited := s.Leases.At(key).Wanted.Term == state.Unlimited || state.BindingTerm(s, key, self) == state.Unlimited
	server, _ := ReplicatedServer(s, component)
	handsOver := server.IsMirror() && (server.Phase == state.Saving || server.Obsolete) // it takes no lease any more, and its successor waits for Sync
	return unlimited && s.PolicyOf(component).FailsOver() && !handsOver
}

// stranded rolls a deployment back if a database was to leave its server, and nothing can dump it any more.
func (d *decision) stranded(sys state.System, in state.Intent) bool {
	if in.Outcome.Final() || sys.Settled == in.Number {
		return false
	}
	for carrier := range d.s.Replication.Prefix(sys.Name + "/") {
		services := plan.CannotLeave(d.s, carrier)
		if len(services) == 0 {
			continue
		}
		why := "the server of " + services[0] + " stopped or failed over before the database was dumped"
		needed, source := "that server", "the server"
		if state.IsMirror(carrier) {
			why = "the mirror stopped or failed over before the data of " + services[0] + " was moved off the mirror"
			needed, source = "the setting mirror", "the mirror"
		}
		if in.Kind != state.KindAuto {
			d.rollback(in, state.RolledBack, why+": try again while "+source+" is running", state.Fault{})
		} else if !d.adapt(sys, in) { // which keeps a mirror for them
			d.stuck(sys, in, why+": deploy a model with "+needed)
		}
		return true
	}
	return false
}
