package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Snapshots and restores by request are made on the node that has custody of the state; any other passes the request on.

// describe is a snapshot as the API shows it.
func (n *Server) describe(snap state.Snapshot) api.Snapshot {
	s := n.known.State()
	out := api.Snapshot{System: snap.System, Service: snap.Service, Container: snap.Container, Component: snap.Service, ID: snap.ID,
		Generation: snap.Generation, Size: snap.Size, Stored: snap.Stored, Files: snap.Files, At: snap.At, Node: s.NodeName(snap.Node), Why: snap.Why,
		Holders: []string{}, Stray: snap.Stray, Encrypted: snap.Encrypted, Checked: known(snap.Checked), Proven: known(snap.Proven), Server: snap.Server}
	if snap.Verification.Verdict != "" {
		out.Verification = agent.DescribeVerification(s, snap.Verification)
	}
	for _, id := range snap.Holders {
		out.Holders = append(out.Holders, s.NodeName(id))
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
			out = append(out, n.listed(s, snap))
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
	return out, nil
}

// custodian finds the instance that has a service's state, and is active or sleeps.
func custodian(s *state.State, system, service string) (state.Instance, error) {
	var why string
	for _, r := range s.ServiceInstances(system, service) {
		switch {
		case !r.Managed:
			return r, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s has no managed state", service), Hint: "Add a state block to it."}
		case !r.Obsolete && (r.Phase == state.Active || r.Phase == state.Sleeping):
			return r, nil
		case !r.Obsolete:
			why = fmt.Sprintf("%s on %s is %s", service, s.NodeName(r.Node), r.Phase)
		}
	}
	if why == "" {
		return state.Instance{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("%s is not deployed in system %s", service, system), Hint: "See isonomia status."}
	}
	return state.Instance{}, agent.ChangingError{Refusal: &api.Error{Code: api.CodeConflict, Message: why, Hint: "Wait until it is active; see isonomia status."}}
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
	if snap, _, ok := state.InStore(s, inst); ok {
		return api.SnapshotTaken{Snapshot: n.describe(snap), LeftOut: []string{}}, nil
	}
	return callSnapshot.On(r.Context(), n.nodes, inst.Node, req, func(ctx context.Context, req api.SnapshotRequest) (api.SnapshotTaken, error) {
		t, err := n.cfg.Agent.TakeSnapshot(ctx, inst, cmp.Or(req.Why, "asked for"))
		if err != nil {
			return api.SnapshotTaken{}, err
		}
		return api.SnapshotTaken{Snapshot: n.describe(t.Snapshot), New: t.New, Pause: t.Pause, LeftOut: append([]string{}, t.Left...)}, nil
	})
}

func (n *Server) postRestore(r *http.Request) (any, error) {
	req, err := decode[api.RestoreRequest](r)
	if err != nil {
		return nil, err
	}
	req.System, req.By = systemOf(req.System), access.Asker(r.Context(), req.By)
	n.awaitStart(r.Context(), req)
	if !req.At.IsZero() {
		snap, err := n.copySnapshot(r, api.CopySnapshotRequest{System: req.System, Service: req.Service, Generation: req.Generation, At: req.At})
		if err != nil {
			return nil, err
		}
		req.At, req.Generation = time.Time{}, snap.Generation
	}
	return betweenCycles(r.Context(), n.fsm.State, req.System, req.Service, func() (any, error) { return n.restore(r, req) })
}

func (n *Server) awaitStart(ctx context.Context, req api.RestoreRequest) {
	wait.Retry(ctx, startPatience, 50*time.Millisecond, func() bool {
		inst, err := stateInstance(n.fsm.State(), req.System, req.Service)
		return err != nil || inst.Halted != "" || n.fsm.State().Nodes.At(inst.Node).Down ||
			!slices.Contains([]state.Phase{state.Planned, state.Prepared, state.Starting}, inst.Phase)
	})
}

// startPatience is how long a restore waits for a start to succeed or fail. A service with damaged data starts again and again.
const startPatience = 10 * time.Second

func (n *Server) restore(r *http.Request, req api.RestoreRequest) (any, error) {
	s, err := n.cfg.Replica.Read(r.Context())
	if err != nil {
		return nil, err
	}
	d, err := decideRestore(s, req)
	if err != nil {
		return nil, err
	}
	if d.method == restoreByPromotion {
		return n.promote(r.Context(), s, d, req.Force)
	}
	if d.method == restoreByTakeOver {
		return n.takeOver(r.Context(), s, d, req)
	}
	if d.method == restoreByDeployment && !s.Nodes.At(d.instance.Node).Server { // a worker may not deploy
		return n.restoreInOrder(r.Context(), d.instance, d.snapshot, req.By)
	}
	return callRestore.On(r.Context(), n.nodes, d.instance.Node, req, func(ctx context.Context, req api.RestoreRequest) (api.Restored, error) {
		if d.method == restoreByDeployment {
			return n.restoreInOrder(ctx, d.instance, d.snapshot, req.By)
		}
		return n.cfg.Agent.Restore(ctx, d.instance, d.snapshot)
	})
}

// generationOf finds a kept generation of a component; 0 is the newest.
func generationOf(s *state.State, custodyKey, service string, generation uint64) (state.Snapshot, error) {
	snap, ok := s.NewestSnapshot(custodyKey, nil)
	if generation != 0 {
		system, service, container := state.SplitCustodyKey(custodyKey)
		snap, ok = s.Snapshots.Get(state.SnapshotKey(system, service, container, generation))
	}
	if ok {
		return snap, nil
	}
	var have []string
	for _, snap := range s.ComponentSnapshots(custodyKey) {
		have = append(have, strconv.FormatUint(snap.Generation, 10))
	}
	if len(have) == 0 {
		return snap, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no snapshot of %s", service), Hint: "Take one: isonomia snapshot " + service}
	}
	return snap, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("generation %d of %s is not kept", generation, service),
		Hint: "Kept are " + strings.Join(have, ", ") + "."}
}
