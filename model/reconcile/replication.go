package reconcile

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

// ReplicaTimeout is how long commits wait for a replica that makes no progress, although its node is up.
const ReplicaTimeout = 5 * time.Second

// Stream is the status of the replication to one replica, as observed by the primary.
type Stream struct {
	// Near is true if the replica is streaming, and lags so little that commits may wait for it.
	Near bool
	// Stalled is how long the replica has been disconnected, or behind without flushing anything. Time in which the primary did not run does not
	// count.
	Stalled time.Duration
	// CaughtUp is the Replica.Revision for which the replica has flushed a record that the primary wrote after that revision's CommitRule took
	// effect, or 0 if there is none.
	CaughtUp uint64
}

// ReplicaMarks returns the changes of replica status that the node of a running primary should propose. streams is indexed by node id.
func ReplicaMarks(s *state.State, component, self string, streams map[string]Stream, soleVoter bool) (cmds []state.MarkReplica) {
	all := s.Replication.At(component)
	if all.Primary != self || s.Nodes.At(self).Down || all.Deposed || all.Behind {
		return nil
	}
	failed := func(node string) bool { // a replica keeps streaming without its agent, so a down node matters only if commits are waiting
		return streams[node].Stalled >= ReplicaTimeout || streams[node].Stalled > 0 && s.Nodes.At(node).Down
	}
	// A strict server (one that never commits without a replica) gains nothing by dropping its last in-sync replicas: commits would still wait.
	keepsLast := s.PolicyOf(component).Strict && len(slices.DeleteFunc(all.Nodes(state.Sync), failed)) == 0
	for _, replica := range all.Replicas {
		mark := state.MarkReplica{Component: component, Node: self, Replica: replica.Node, Base: replica.Revision}
		switch stream := streams[replica.Node]; {
		case failed(replica.Node) && (replica.Status == state.CatchingUp || replica.Status == state.Sync && !keepsLast):
			mark.Status = state.Async
		case failed(replica.Node) || s.Nodes.At(replica.Node).Down:
		case replica.Status == state.Async && stream.Near:
			mark.Status = state.CatchingUp
		case replica.Status == state.CatchingUp && stream.CaughtUp == replica.Revision && (soleVoter || !primaryLacksExpiringLease(s, component, self)):
			mark.Status = state.Sync
		}
		if mark.Status != "" {
			cmds = append(cmds, mark)
		}
	}
	return cmds
}

// ShouldCatchUp reports whether a replica is not usable yet, although its primary is serving. Only then is a failure to stream blamed on the replica,
// so that a faulty primary never drops the replica that could replace it.
func ShouldCatchUp(s *state.State, component, node string) bool {
	all := s.Replication.At(component)
	replica, _ := all.Replica(node)
	server, _ := ReplicatedServer(s, component)
	serves := server.Node == all.Primary && server.Phase == state.Active && all.Failure == "" && s.Nodes.At(all.Primary).Away == 0
	return serves && replica.Status == state.Async && !replica.Whole && !replica.Unproven
}

// primaryLacksExpiringLease reports whether the primary still runs without an expiring lease, as it does while it has no replica. Until it has one, a replica must
// not be marked Sync, because it could not be promoted.
func primaryLacksExpiringLease(s *state.State, component, self string) bool {
	key := state.LeaseKeyOf(component)
	unlimited := s.Leases.At(key).Wanted.Term == state.Unlimited || state.BindingTerm(s, key, self) == state.Unlimited
	server, _ := ReplicatedServer(s, component)
	handsOver := server.IsMirror() && (server.Phase == state.Saving || server.Obsolete) // a mirror's primary that is handing over takes no new lease, and its successor waits until it is marked in sync
	return unlimited && s.PolicyOf(component).FailsOver() && !handsOver
}

// rollBackIfHostingServerStopped rolls a deployment back if it moves data out of a database server or mirror that has stopped or failed over, so that the
// data can no longer be dumped.
func (d *decision) rollBackIfHostingServerStopped(sys state.System, in state.Intent) bool {
	if in.Outcome.Final() || sys.Settled == in.Number {
		return false
	}
	for carrier := range d.s.Replication.Prefix(sys.Name + "/") {
		services := timelines.CannotLeave(d.s, carrier)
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
		} else if !d.adapt(sys, in) { // the deployment is stuck only if automatic replanning cannot keep a mirror for these services
			d.stuck(sys, in, why+": deploy a model with "+needed)
		}
		return true
	}
	return false
}
