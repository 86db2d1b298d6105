package server

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

// signalOrder asks a node to signal the program of one of its instances.
type signalOrder struct {
	Instance string         `json:"instance"`
	Signal   syscall.Signal `json:"signal"`
	By       string         `json:"by"`
}

// callSignal answers whether the instance had a program.
var callSignal = rpc.Call[signalOrder, bool]{Pattern: "POST /signal", From: rpc.Managers}

// killRecordTimeout limits the wait until State shows that killed containers are stopped.
const killRecordTimeout = 15 * time.Second

func (n *Server) postSignal(ctx context.Context, req api.SignalRequest) ([]api.Signalled, error) {
	signal := syscall.Signal(types.SignalNumber(req.Signal))
	if signal == 0 {
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%.40q is not a signal", req.Signal), Hint: "Write a name such as HUP, or a number such as 9."}
	}
	for _, r := range state.PendingReplacements(n.cluster.State(), cluster.SystemOf(req.System)) {
		if slices.Contains(req.Services, r.Service) && r.Phase != state.Starting { // the program is about to run again, and would miss the signal
			n.sessions.awaitFailover(ctx, api.ExecRequest{System: r.System, Service: r.Service})
		}
	}
	s := n.cluster.State() // not the leader's, because a runaway program must also be ended without a quorum
	targets, err := instancesToSignal(s, cluster.SystemOf(req.System), req.Services)
	if err != nil {
		return nil, err
	}
	for o := range s.Commands(cluster.SystemOf(req.System)) {
		if slices.Contains(req.OneOffsOf, o.Service) {
			targets = append(targets, state.Instance{InstanceSpec: o.InstanceSpec})
		}
	}
	sent, killed := []api.Signalled{}, []string{}
	send := func(r state.Instance) (bool, error) {
		return rpc.On(ctx, callSignal, n.cluster.Up, r.Node, signalOrder{r.Key, signal, access.Asker(ctx, "")}, n.handleSignal)
	}
	for i, r := range targets {
		ran, err := send(r)
		if api.CodeOf(err) == api.CodeUnreachable && !s.OneOffs.Has(r.Key) {
			if next, found := n.awaitReplacement(ctx, r, targets); found {
				r, targets[i] = next, next
				ran, err = send(r)
			}
		}
		if err != nil {
			return nil, err
		}
		if !ran {
			continue
		}
		sent = append(sent, api.Signalled{Service: r.Service, Node: s.NodeName(r.Node), Index: r.ShownIndex(), OneOff: s.OneOffs.Has(r.Key)})
		if signal == syscall.SIGKILL && (s.OneOffs.Has(r.Key) || reconcile.RecordsExit(s, r.InstanceSpec) && r.OnDemand == nil && !r.Obsolete) {
			killed = append(killed, r.Key)
		}
	}
	return sent, n.awaitKilled(ctx, killed)
}

// awaitReplacement returns the instance that runs in place of r, if r's node has died. It is none of the others.
func (n *Server) awaitReplacement(ctx context.Context, r state.Instance, others []state.Instance) (state.Instance, bool) {
	isNew := func(x state.Instance) bool {
		return isActive(x) && !slices.ContainsFunc(others, func(other state.Instance) bool { return other.Key == x.Key })
	}
	next, err := n.cluster.LiveInstance(ctx, r.System, r.Service, func(s *state.State) (state.Instance, error) {
		if !s.Nodes.At(r.Node).Down {
			return r, nil
		}
		return findInstance(s, n.cluster.Self, api.ExecRequest{System: r.System, Service: r.Service}, isNew)
	})
	return next, err == nil && next.Key != r.Key
}

// instancesToSignal returns the instances that may have a running program.
func instancesToSignal(s *state.State, system string, services []string) (all []state.Instance, err error) {
	if _, err := change.CheckDeployed(s, system, services, ""); err != nil {
		return nil, err
	}
	for _, service := range slices.Compact(slices.Sorted(slices.Values(services))) {
		for _, r := range s.ServiceInstances(system, service) {
			switch {
			case r.Replicates:
				return nil, &api.Error{Code: api.CodeUsage, Where: service, Message: service + " is a replicated server, and would fail over if a signal ended it", Hint: "To stop it: isonomia stop " + service}
			case r.Phase.Alive() && types.Runs(r.Spec.Type):
				all = append(all, r)
			}
		}
	}
	return all, nil
}

// awaitKilled waits until the instances have stopped, so that a start which follows at once finds them stopped.
func (n *Server) awaitKilled(ctx context.Context, keys []string) error {
	isAlive := func(key string) bool {
		_, isOpen := n.cluster.State().OpenOneOff(key)
		return isOpen || n.cluster.State().Instances.At(key).Phase.Alive()
	}
	ctx, cancel := context.WithTimeout(ctx, killRecordTimeout)
	defer cancel()
	wait.While(ctx, n.cluster.Raft.Watch, func() bool { return slices.ContainsFunc(keys, isAlive) })
	if i := slices.IndexFunc(keys, isAlive); i >= 0 {
		service := cmp.Or(n.cluster.State().Specs.At(keys[i]).Service, n.cluster.State().OneOffs.At(keys[i]).Service)
		return &api.Error{Code: api.CodeFailed, Where: service, Message: service + " has got the signal, but the cluster has not recorded that it is stopped", Hint: "See isonomia status."}
	}
	return nil
}

func (n *Server) handleSignal(ctx context.Context, order signalOrder) (bool, error) {
	if oneOff := n.cfg.Agent.RunningOneOff(order.Instance); oneOff != nil {
		isSent := oneOff.Signal(order.Signal, n.cluster.State().OneOffs.At(order.Instance).Spec.Launch.Container.Init)
		return isSent || order.Signal == syscall.SIGKILL && n.cfg.Agent.EndOneOff(order.Instance, order.By), nil // only a container takes other signals
	}
	r, ok := n.cluster.State().Instances.Get(order.Instance)
	if !ok || r.Node != n.cluster.Self {
		return false, nil
	}
	return n.cfg.Agent.Signal(ctx, r, order.Signal, order.By)
}
