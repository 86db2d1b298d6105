package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// replicaDataPollInterval is how often a starting primary asks its replicas how much data they have, while it waits for an answer.
const replicaDataPollInterval = 250 * time.Millisecond

// BeforeStart decides on which timeline a primary starts. It fails if a replica has data that this node lacks. The caller holds Exclude.
func (m *Manager) BeforeStart(ctx context.Context, component string, in activate.Instance) error {
	if state.IsMirror(component) {
		return m.mirrorFor(component).mountAsPrimary(ctx, 0)
	}
	s := m.cfg.Cluster.State()
	all := s.Replication.At(component)
	role, err := m.localServerCopy(component).Role()
	if err != nil || role == engine.NoData || all.Primary != m.cfg.Node {
		return nil //nolint:nilerr // the start says what is wrong with the data
	}
	if all.Behind {
		return errors.New(all.Failure)
	}
	server, err := m.moduleFor(component).Server(ctx, in)
	if err == nil && all.Forks {
		err = server.Fork(fmt.Sprint(s.Cluster.ID, component, s.Custody.At(component).Timeline))
	}
	if err != nil || role != engine.Primary || server.Runs() {
		return err
	}
	unchecked, err := m.compareWithReplicas(ctx, component, server.Inspect, func(*state.State, reconcile.Copies) bool { return false })
	if err != nil || unchecked == 0 && !all.Promoting { // a replica whose promotion failed may already have used the next timeline number
		return err
	}
	return server.Branch(unchecked)
}

// compareWithReplicas waits until a stopped primary may start. If the primary must start without having checked its replicas, the result is the
// timeline that it has to leave. While yields returns true, the primary waits to be replaced.
func (m *Manager) compareWithReplicas(ctx context.Context, component string, inspect func(context.Context) (state.ServerCopy, error),
	yields func(*state.State, reconcile.Copies) bool) (unchecked uint32, _ error) {
	if len(m.cfg.Cluster.State().Replication.At(component).Replicas) == 0 {
		return 0, nil
	}
	own, err := inspect(ctx)
	if err != nil {
		return 0, ctx.Err() // ignore the error: starting the server reports what is wrong with the data
	}
	for began := time.Now(); ctx.Err() == nil; wait.For(ctx, replicaDataPollInterval) {
		s := m.cfg.Cluster.State()
		all := s.Replication.At(component)
		if all.Primary != m.cfg.Node {
			return 0, errors.New("this node is no longer the primary: a replica has been promoted in place of this primary")
		}
		copies := m.Survey(ctx, component, replicasToCompare(s, all, own), requestTimeout)
		switch opening, ahead := reconcile.DecideOpening(s, component, own, copies, time.Since(began)); {
		case yields(s, copies):
			if all.Cause != reconcile.MirrorYields {
				report := state.ReportPrimary{Component: component, Cause: reconcile.MirrorYields, Failure: "the primary's copy has crashed or failed, whereas the replica has stayed up"}
				_ = m.reportPrimaryHealth(ctx, s, report) // a failed report is retried at the next poll
			}
		case opening == reconcile.Open, opening == reconcile.OpenUnchecked && state.IsMirror(component): // a mirror may start without this check: a replica that has more writes saves them as a snapshot
			return 0, nil
		case opening == reconcile.OpenUnchecked:
			m.emitEvent(api.EventReplica, component, "the primary restarts on a new timeline after its crash, because no replica that is in sync responds")
			return own.Timeline, nil
		case opening == reconcile.StandBack:
			lost := "WAL"
			if state.IsMirror(component) {
				lost = "writes"
			}
			failure := fmt.Sprintf("the primary's disk has lost %s that the replica on %s has", lost, s.NodeName(ahead))
			report := state.ReportPrimary{Component: component, Cause: state.PrimaryFaulty, Failure: failure, Ahead: ahead}
			return 0, errors.Join(errors.New(failure), m.reportPrimaryHealth(ctx, s, report))
		case time.Since(began) > reconcile.ComparePatience && !reconcile.WaitsForAReplica(all):
			report := state.ReportPrimary{Component: component, Cause: state.PrimaryCompares, Failure: reconcile.AwaitsComparison}
			_ = m.reportPrimaryHealth(ctx, s, report) // a failed report is retried at the next poll
		}
	}
	return 0, ctx.Err()
}

// replicasToCompare returns the replicas that a starting primary asks. It skips nodes that are down, unless the start must wait for them anyway.
func replicasToCompare(s *state.State, all state.Replication, own state.ServerCopy) (nodes []string) {
	for _, x := range all.Replicas {
		if !s.Nodes.At(x.Node).Down || x.HasAll() && !own.Clean {
			nodes = append(nodes, x.Node)
		}
	}
	return nodes
}
