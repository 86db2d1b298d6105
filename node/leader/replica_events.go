package leader

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

// emitReplicationEvents emits an event for each change of a primary or a replica. It compares States, because many commands, of any
// node, cause such changes.
func (l *Leader) emitReplicationEvents(ctx context.Context) {
	changed, stop := l.cfg.Replica.Watch()
	defer stop()
	for before := l.cfg.Replica.State(); ctx.Err() == nil; wait.Until(ctx, time.Time{}, changed) {
		s := l.cfg.Replica.State()
		for component := range s.Replication.All() {
			for _, e := range replicationEvents(before, s, component) {
				l.cfg.Emit(e)
			}
		}
		before = s
	}
}

func replicationEvents(before, s *state.State, component string) (events []api.Event) {
	was, now := before.Replication.At(component), s.Replication.At(component)
	system, service, _ := state.SplitCustodyKey(component)
	tell := func(kind, node, what string) {
		events = append(events, api.Event{Kind: kind, System: system, Service: service, Message: fmt.Sprintf("the replica on %s %s", s.NodeName(node), what)})
	}
	if heir, promoted := was.Replica(now.Primary); promoted && was.Primary != "" {
		how := "in a switchover from "
		deposed := was.Deposed || slices.Contains(now.Suspects, was.Primary) && !slices.Contains(was.Suspects, was.Primary)
		if deposed || s.Nodes.At(was.Primary).Down || !s.IsMember(was.Primary) {
			how = "in a failover from "
		}
		promotion := api.Promotion{Unproven: heir.Unproven, Lagging: heir.Unproven && heir.Status == state.Async,
			Mirror: state.IsMirror(component), Unconfirmed: heir.Problem == reconcile.Unconfirmed}
		tell(api.EventPromotion, heir.Node, "becomes the primary, "+how+before.NodeName(was.Primary)+"; "+promotion.Loss())
	}
	if now.Failure != "" && (was.Failure == "" || was.Primary != now.Primary) {
		events = append(events, api.Event{Kind: api.EventReplica, System: system, Service: service, Message: "the primary on " + s.NodeName(now.Primary) + " cannot " + diff.WriteNoun(component) + ": " + now.Failure})
	}
	for _, x := range now.Replicas {
		switch old, known := was.Replica(x.Node); {
		case x.Status == state.Sync && old.Status != state.Sync:
			tell(api.EventReplica, x.Node, "is in sync")
		case x.Status != state.Sync && old.Status == state.Sync:
			tell(api.EventReplica, x.Node, "is no longer in sync")
		case !known:
			tell(api.EventReplica, x.Node, "is added")
		}
	}
	for _, node := range was.Nodes() {
		if _, kept := now.Replica(node); !kept && node != now.Primary {
			tell(api.EventReplica, node, "is dropped"+replicaRemovalReason(s, component, node))
		}
	}
	return events
}

func replicaRemovalReason(s *state.State, component, node string) string {
	wanted := s.IsMember(node) && s.PolicyOf(component).Replicas > 0
	if !wanted || plan.TrustIn(parsed.Model, s).Allows(node, component, plan.HoldReplica) {
		return ""
	}
	if state.IsMirror(component) {
		return ": the model does not allow the mirror on that worker node, which has had access to its data"
	}
	return ": the model does not allow the database server on that worker node, which has had access to its data and passwords"
}
