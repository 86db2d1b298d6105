package server

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/leader"
)

// failOverFromSnapshot restarts a service whose node is down on another node, from a snapshot, at an operator's request.
func (n *Server) failOverFromSnapshot(ctx context.Context, s *state.State, p reconcile.RestorePlan, req api.RestoreRequest) (out api.Restored, err error) {
	lease, err := n.awaitLeaseExpiry(ctx, p, req.Force)
	if err != nil {
		return out, err
	}
	cmd := p.TakeOver(s, lease, req.Generation != 0, time.Now().UTC())
	if err := n.Propose(ctx, cmd); err == nil {
		n.cfg.Emit(leader.Event(n.fsm.State(), cmd))
	} else if !n.hasFailedOverToSnapshot(ctx, p.Instance, p.Source) { // the proposal may fail because the leader, which waits for the same lease to expire, has done the failover first
		return out, err
	}
	out = api.Restored{Service: p.Instance.Service, Generation: p.Source.Generation, Size: p.Source.Size, Undeployed: p.Instance.Key == ""}
	if lease.MayRun {
		out.MayRunOn = p.Holder.Name
	}
	return out, nil
}

// hasFailedOverToSnapshot reports whether r's service has failed over and continued from this snapshot since r was planned.
func (n *Server) hasFailedOverToSnapshot(ctx context.Context, r state.Instance, snap state.Snapshot) bool {
	s, err := n.cfg.Replica.Read(ctx)
	if err != nil {
		return false
	}
	line := s.Custody.At(r.CustodyKey()).Timeline
	again, _ := s.SnapshotByID(r.CustodyKey(), snap.ID) // a failover starts a new timeline (data history), with a new catalogue entry for the restored snapshot
	return line != r.Spec.Timeline && again.Timeline == line
}

// awaitLeaseExpiry waits until the lease of the node that is down has expired, if the plan requires that.
func (n *Server) awaitLeaseExpiry(ctx context.Context, p reconcile.RestorePlan, force bool) (lease reconcile.LeaseWait, err error) {
	for s := n.fsm.State(); err == nil; s, err = n.fsm.Wait(ctx, s.Index+1) {
		if lease, err = refusalAsAPI(p.Lease(s, force)); err != nil || lease.Term == 0 {
			break
		}
	}
	return lease, err
}
