// Package snapshotter takes the snapshots that are requested. The node that has the data makes them; any other passes the request on.
package snapshotter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// Snapshotter takes snapshots of one service, or of several together.
type Snapshotter struct {
	Cluster *cluster.Client
	Agent   *agent.Agent
}

var callSnapshot = rpc.Call[api.SnapshotRequest, api.SnapshotTaken]{Pattern: "POST /v1/snapshots", From: rpc.AsRoute}

// cyclePatience is how long a request waits for a service on demand that is falling asleep or waking.
const cyclePatience = 30 * time.Second

// BetweenCycles repeats a request while its service falls asleep or wakes. Callers cause that at any time, so the
// operator cannot choose a better moment.
func BetweenCycles[T any](ctx context.Context, now func() *state.State, system, service string, try func() (T, error)) (out T, err error) {
	cycles := func(r state.Instance) bool {
		return !r.Obsolete && r.OnDemand != nil && !r.IsJob() && r.Phase != state.Failed && r.Phase != state.Lost
	}
	wait.Retry(ctx, cyclePatience, 50*time.Millisecond, func() bool {
		out, err = try()
		return !errors.As(err, new(agent.ChangingError)) || !slices.ContainsFunc(now().ServiceInstances(system, service), cycles)
	})
	return out, err
}

// Take takes a snapshot. It waits while the service falls asleep or wakes.
func (n *Snapshotter) Take(ctx context.Context, req api.SnapshotRequest) (api.SnapshotTaken, error) {
	req.System = cluster.SystemOf(req.System)
	return BetweenCycles(ctx, n.Cluster.Raft.State, req.System, req.Service, func() (api.SnapshotTaken, error) { return n.TakeNow(ctx, req) })
}

// Source returns the instance of which a requested snapshot is taken.
func Source(s *state.State, system, service string) (state.Instance, error) {
	if inst, err := view.StateInstance(s, system, service); err == nil && state.RestsWithData(s, inst) {
		return inst, nil
	}
	return view.Custodian(s, system, service)
}

func (n *Snapshotter) TakeNow(ctx context.Context, req api.SnapshotRequest) (api.SnapshotTaken, error) {
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return api.SnapshotTaken{}, err
	}
	inst, err := Source(s, req.System, req.Service)
	if err != nil {
		return api.SnapshotTaken{}, err
	}
	if req.Why = cmp.Or(req.Why, "asked for"); req.NewDisk {
		req.Why = snapshots.WhyNewDisk
	}
	if req.NewDisk && (inst.Spec.HostPath == "" || len(req.With.All()) > 0) {
		return api.SnapshotTaken{}, &api.Error{Code: api.CodeUsage, Message: "only a single host path can have a new disk, and " + req.Service + " is none", Hint: "Name the host path; see isonomia status."}
	}
	if len(req.With.All()) > 0 {
		return n.snapshotTogether(ctx, s, inst, req)
	}
	if snap, _, ok := state.InStore(s, inst); ok {
		return api.SnapshotTaken{Snapshot: view.Snapshot(n.Cluster.State(), snap), LeftOut: []string{}}, nil
	}
	return rpc.On(ctx, callSnapshot, n.Cluster.All, inst.Node, req, func(ctx context.Context, req api.SnapshotRequest) (api.SnapshotTaken, error) {
		if req.NewDisk {
			if err := n.Agent.AcceptDisk(inst.InstanceSpec); err != nil {
				return api.SnapshotTaken{}, err
			}
		}
		t, err := n.Agent.TakeSnapshot(ctx, inst, req.Why)
		if err != nil {
			return api.SnapshotTaken{}, err
		}
		return n.describeTaken(t), nil
	})
}

func (n *Snapshotter) describeTaken(t agent.Taken) api.SnapshotTaken {
	return api.SnapshotTaken{Snapshot: view.Snapshot(n.Cluster.State(), t.Snapshot), New: t.New, Pause: t.Pause, LeftOut: append([]string{}, t.Left...)}
}

// GroupMembers returns those of the requested volumes and databases that this node can snapshot in one group with r.
func (n *Snapshotter) GroupMembers(s *state.State, r state.Instance, asked *api.Stores) (mates api.Stores) {
	if !s.Nodes.At(n.Cluster.Self).Server {
		return nil
	}
	for _, mate := range snapshots.CutMates(s, r) {
		if slices.Contains(asked.Services(), mate.Service) {
			mates = append(mates, api.Store{Service: mate.Service})
		}
	}
	return mates
}

// CheckGroup refuses a request that names volumes or databases that cannot be in one snapshot group with its service.
func CheckGroup(service string, asked, can *api.Stores) error {
	apart := slices.DeleteFunc(asked.Services(), func(name string) bool { return name == service || slices.Contains(can.Services(), name) })
	if len(apart) == 0 {
		return nil
	}
	return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%.200q cannot be snapshotted or restored together with %s now", strings.Join(apart, ", "), service),
		Hint: "Send a separate request for each service; see isonomia status."}
}

func (n *Snapshotter) snapshotTogether(ctx context.Context, s *state.State, r state.Instance, req api.SnapshotRequest) (api.SnapshotTaken, error) {
	if err := CheckGroup(r.Service, req.With, new(n.GroupMembers(s, r, req.With))); err != nil {
		return api.SnapshotTaken{}, err
	}
	all, err := n.Agent.TakeTogether(ctx, s, snapshots.AskedCut(s, r, req.With.Services(), time.Now()), req.Why)
	if err != nil {
		failure := *cluster.AsError(err)
		failure.Message = strings.ReplaceAll(err.Error(), "\n", "; ")
		for _, t := range all {
			failure.Message += fmt.Sprintf("; %s has got snapshot %d", t.Snapshot.Service, t.Snapshot.Generation)
		}
		return api.SnapshotTaken{}, &failure
	}
	out := n.describeTaken(all[0])
	for _, t := range all[1:] {
		out.With = append(out.With, n.describeTaken(t))
	}
	return out, nil
}
