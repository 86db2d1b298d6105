package node

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/logging"
	"github.com/isonomia-mesh/isonomia/model/plan/external"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/logship"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// logShipping tells the shipper what State says about the logs of this node.
type logShipping struct {
	shipper *logship.Shipper
	node    string // its id
	replica agent.Replica
}

func (n *Node) newLogShipping() logShipping {
	const keeperPatience = 2 * time.Second
	shipper := logship.New(logship.Config{Dir: agent.LogDir(n.cfg.Dir, ""), Allowed: n.allowed.Now, Log: n.log,
		IsOfCluster: func(ip netip.Addr) bool { return external.IsOfCluster(n.cluster.State(), ip) },
		AskKeeper: func(path string, after logs.Position) logs.Held {
			ctx, cancel := context.WithTimeout(context.Background(), keeperPatience)
			defer cancel()
			held, _ := n.keeper.HeldRecords(ctx, path, after) // a keeper that is dead, or not upgraded yet, holds none
			return held
		},
		Warn: func(system, service, text string) {
			n.emit(api.Event{Kind: "logs-unsent", System: system, Service: service, Message: text})
		}})
	n.onClose(shipper.Close)
	return logShipping{shipper: shipper, node: n.id.ID, replica: n.cluster.Replica}
}

// run follows State until ctx ends.
func (l logShipping) run(ctx context.Context) error {
	const leastPause = 100 * time.Millisecond
	changed, stop := l.replica.Watch()
	defer stop()
	l.shipper.Resume()
	for ctx.Err() == nil {
		l.shipper.Update(l.orders(l.replica.State()))
		wait.For(ctx, leastPause)
		wait.Until(ctx, time.Time{}, changed)
	}
	return nil
}

// orders has for each log the driver of the newest instance that has one. An instance that is being replaced keeps its receiver until it has stopped.
func (l logShipping) orders(s *state.State) map[logship.Log]logship.Order {
	systems := map[string]bool{}
	for log := range l.shipper.Reports() {
		systems[log.System] = true
	}
	writers := slices.AppendSeq(slices.Collect(s.InstancesAndReplicasOn(l.node)), s.OpenOneOffs(l.node))
	for _, r := range writers {
		systems[r.System] = systems[r.System] || s.SendsLog(r.InstanceSpec)
	}
	orders := map[logship.Log]logship.Order{}
	for _, r := range writers {
		if !systems[r.System] {
			continue
		}
		log := logOf(s, r.InstanceSpec)
		if !orders[log].Logging.Driver.Sends() || !r.Obsolete && !s.OneOffs.Has(r.Key) && s.SendsLog(r.InstanceSpec) {
			orders[log] = l.orderOf(s, r.InstanceSpec)
		}
	}
	return orders
}

func (l logShipping) orderOf(s *state.State, r state.InstanceSpec) logship.Order {
	order := logship.Order{Service: r.Service}
	if s.SendsLog(r) {
		order.Logging = r.Spec.Launch.Logging
		order.Origin = logging.Origin{Project: r.System, Service: view.Labels(s, r.System).Of(r.Service), Node: s.NodeName(l.node), Index: r.Index}
	}
	return order
}

func logOf(s *state.State, r state.InstanceSpec) logship.Log {
	return logship.Log{System: r.System, Name: agent.LogName(s, r)}
}

// Begin implements agent.LogShipping.
func (l logShipping) Begin(s *state.State, r state.InstanceSpec) {
	l.shipper.Begin(logOf(s, r), l.orderOf(s, r))
}

// BeginTemporary implements agent.LogShipping.
func (l logShipping) BeginTemporary(s *state.State, r state.InstanceSpec) (path string, end func()) {
	return l.shipper.BeginTemporary(r.System, l.orderOf(s, r))
}

// Reports implements agent.LogShipping.
func (l logShipping) Reports() map[logship.Log]logship.Report { return l.shipper.Reports() }
