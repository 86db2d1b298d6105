package server

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

// Snapshots by request are made on the node that has custody of the state; any other passes the request on.

// describe is a snapshot as the API shows it.
func (n *Server) describe(snap state.Snapshot) api.Snapshot {
	s := n.known.State()
	out := api.Snapshot{System: snap.System, Service: snap.Service, Container: snap.Container, Component: snap.Service, ID: snap.ID,
		Generation: snap.Generation, Size: snap.Size, Stored: snap.Stored, Files: snap.Files, At: snap.At, Node: s.NodeName(snap.Node), Why: snap.Why,
		Holders: []string{}, Stray: snap.Kind().IsStray(), Encrypted: snap.Encrypted, Checked: known(snap.Checked), Proven: known(snap.Proven), Server: snap.Server, Remote: snap.Remote}
	if snap.Verification.Verdict != "" {
		out.Verification = agent.DescribeVerification(s, snap.Verification)
	}
	for _, id := range snap.Holders {
		if !s.Removed.Has(id) {
			out.Holders = append(out.Holders, s.NodeName(id))
		}
	}
	slices.Sort(out.Holders)
	return out
}

func known(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}

func (n *Server) getSnapshots(r *http.Request) (any, error) {
	s, _, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	system, service := systemOf(r.URL.Query().Get("system")), r.URL.Query().Get("service")
	out := []api.Snapshot{}
	for _, snap := range s.Snapshots.Prefix(system + "/") {
		if (service == "" || snap.Service == service || snap.Service+"/"+snap.Container == service) && !plan.Superseded(s, snap) {
			out = append(out, n.describeListedSnapshot(s, snap))
		}
	}
	slices.SortStableFunc(out, func(a, b api.Snapshot) int {
		if a.Service == b.Service && a.Container != b.Container { // those of its present type come first
			switch presentContainer(s, system, a.Service) {
			case a.Container:
				return -1
			case b.Container:
				return 1
			}
		}
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Container, b.Container), cmp.Compare(b.Generation, a.Generation))
	})
	return append(out, n.snapshotsUnderFormerNames(s, system, service)...), nil
}

// refusalAsAPI passes on the results of a decision, with a reconcile.Refusal as the API's error.
func refusalAsAPI[T any](v T, err error) (T, error) {
	var refusal *reconcile.Refusal
	if !errors.As(err, &refusal) {
		return v, err
	}
	e := &api.Error{Code: api.CodeConflict, Message: refusal.Message, Hint: refusal.Hint}
	switch refusal.Cause {
	case reconcile.RefusedNotFound:
		e.Code = api.CodeNotFound
	case reconcile.RefusedChanging:
		return v, agent.ChangingError{Refusal: e}
	}
	return v, e
}

func stateInstance(s *state.State, system, service string) (state.Instance, error) {
	r, err := reconcile.StateInstance(s, system, service)
	if r.IsMirror() {
		err = reconcile.NoSnapshotsOfMirror(s, system)
	}
	return refusalAsAPI(r, err)
}

func custodian(s *state.State, system, service string) (state.Instance, error) {
	return refusalAsAPI(reconcile.Custodian(s, system, service))
}

// cyclePatience is how long a request waits for a service on demand that is falling asleep or waking.
const cyclePatience = 30 * time.Second

// betweenCycles repeats a request while its service falls asleep or wakes. Callers cause that at any time, so the
// operator cannot choose a better moment.
func betweenCycles[T any](ctx context.Context, now func() *state.State, system, service string, try func() (T, error)) (out T, err error) {
	cycles := func(r state.Instance) bool {
		return !r.Obsolete && r.OnDemand != nil && !r.IsJob() && r.Phase != state.Failed && r.Phase != state.Lost
	}
	wait.Retry(ctx, cyclePatience, 50*time.Millisecond, func() bool {
		out, err = try()
		return !errors.As(err, new(agent.ChangingError)) || !slices.ContainsFunc(now().ServiceInstances(system, service), cycles)
	})
	return out, err
}

func (n *Server) postSnapshot(r *http.Request) (any, error) {
	req, err := decode[api.SnapshotRequest](r)
	if err != nil {
		return nil, err
	}
	req.System = systemOf(req.System)
	return betweenCycles(r.Context(), n.fsm.State, req.System, req.Service, func() (any, error) { return n.snapshot(r, req) })
}

// snapshotSource returns the instance of which a requested snapshot is taken.
func snapshotSource(s *state.State, system, service string) (state.Instance, error) {
	if inst, err := stateInstance(s, system, service); err == nil && state.RestsWithData(s, inst) {
		return inst, nil
	}
	return custodian(s, system, service)
}

func (n *Server) snapshot(r *http.Request, req api.SnapshotRequest) (any, error) {
	s, err := n.cfg.Replica.Read(r.Context())
	if err != nil {
		return nil, err
	}
	inst, err := snapshotSource(s, req.System, req.Service)
	if err != nil {
		return nil, err
	}
	req.Why = cmp.Or(req.Why, "asked for")
	if len(req.With.All()) > 0 {
		return n.snapshotTogether(r.Context(), s, inst, req)
	}
	if snap, _, ok := state.InStore(s, inst); ok {
		return api.SnapshotTaken{Snapshot: n.describe(snap), LeftOut: []string{}}, nil
	}
	return rpc.On(r.Context(), callSnapshot, n.nodes, inst.Node, req, func(ctx context.Context, req api.SnapshotRequest) (api.SnapshotTaken, error) {
		t, err := n.cfg.Agent.TakeSnapshot(ctx, inst, req.Why)
		if err != nil {
			return api.SnapshotTaken{}, err
		}
		return n.describeTaken(t), nil
	})
}

func (n *Server) describeTaken(t agent.Taken) api.SnapshotTaken {
	return api.SnapshotTaken{Snapshot: n.describe(t.Snapshot), New: t.New, Pause: t.Pause, LeftOut: append([]string{}, t.Left...)}
}
