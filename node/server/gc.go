package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/suggest"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

// postGC makes every live node delete its unwanted states and packages, or list them, and drops snapshots.
func (n *Server) postGC(r *http.Request) (any, error) {
	req, err := decode[api.GCRequest](r)
	if err != nil {
		return nil, err
	}
	req.System = systemOf(req.System)
	if req.Keep != nil && *req.Keep < 0 {
		return nil, &api.Error{Code: api.CodeUsage, Message: "the number of snapshots to keep cannot be negative"}
	}
	if access.Node(r.Context()) != "" {
		return n.collectHere(r.Context(), req)
	}
	before := n.known.State()
	if req.Strays || req.Keep != nil {
		if before, err = n.cfg.Replica.Read(r.Context()); err != nil {
			return nil, err
		}
	}
	if req.Undeployed {
		n.awaitStop(r.Context(), req.System)
	}
	out, unreached := n.askAllForGarbage(r, req)
	if err := unknownService(n.known.State(), req, out.States); err != nil && !req.Undeployed && len(out.Unreached) == 0 {
		return nil, err
	}
	asked := plan.Collection{System: req.System, Services: req.Services, Keep: req.Keep, Strays: req.Strays}
	out.States = append(out.States, n.forgetLost(r.Context(), req, asked)...)
	if req.Undeployed {
		if err := n.discardRest(r.Context(), req, &out, unreached); err != nil {
			return out, err
		}
	}
	out.Snapshots, err = n.dropBeyond(r.Context(), req, asked, before, out.States)
	out.Kept = append(out.Kept, sparedStrays(n.known.State(), req, out.Snapshots)...)
	return out, err
}

// collectHere does this node's part of gc.
func (n *Server) collectHere(ctx context.Context, req api.GCRequest) (out api.GC, err error) {
	out.States, out.Kept, err = n.cfg.Agent.Garbage.Run(ctx, req)
	if err == nil && req.Packages {
		out.Packages = []api.CollectedPackages{n.cfg.Content.CollectNow(ctx, req.DryRun)}
	}
	return out, err
}

// unknownService returns the error for a service that has no instance, state or snapshot.
func unknownService(s *state.State, req api.GCRequest, found []api.CollectedState) error {
	known := state.KnownServices(s, req.System)
	for _, f := range found {
		known = append(known, f.Service)
	}
	for _, name := range req.Services {
		if !slices.Contains(known, name) {
			slices.Sort(known)
			return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no service %q in system %q, and no data remains from a service of that name", name, req.System),
				Hint: suggest.WayOut(name, slices.Compact(known), "Nothing is deployed in that system, and no data remains from earlier services.")}
		}
	}
	return nil
}

// askAllForGarbage also returns the ids of the nodes that have not done their part.
func (n *Server) askAllForGarbage(r *http.Request, req api.GCRequest) (out api.GC, unreached []string) {
	out = api.GC{States: []api.CollectedState{}, Unreached: []string{}, Packages: []api.CollectedPackages{}}
	for _, a := range rpc.OnEach(r.Context(), callGC, n.nodes.Skipping(n.skipReasonIfDown), nodeIDsSortedByName(n.known.State()), req, n.collectHere) {
		out.Packages = append(out.Packages, a.Value.Packages...)
		out.Kept = append(out.Kept, a.Value.Kept...)
		if out.States = append(out.States, a.Value.States...); a.Err != nil {
			out.Unreached = append(out.Unreached, fmt.Sprintf("%s: %v", n.known.State().NodeName(a.Node), a.Err))
			unreached = append(unreached, a.Node)
		}
	}
	slices.SortFunc(out.States, func(a, b api.CollectedState) int {
		return strings.Compare(a.Service+"\x00"+a.Node, b.Service+"\x00"+b.Node)
	})
	slices.Sort(out.Unreached)
	return out, unreached
}

// forgetLost ends the custodies of undeployed services whose data are on no node.
func (n *Server) forgetLost(ctx context.Context, req api.GCRequest, asked plan.Collection) (out []api.CollectedState) {
	s := n.known.State()
	for _, component := range asked.Forgets(s) {
		held := s.Custody.At(component)
		c := api.CollectedState{Node: s.NodeName(held.LostWith), Why: "the data was lost with that node, and a new deployment will start empty"}
		if s.IsOnlyStored(component) {
			c = api.CollectedState{Node: "no node", Why: "the service is not deployed", Last: true}
		}
		_, c.Service, c.Container = state.SplitCustodyKey(component)
		if !req.Planned.Allows(c) {
			continue
		}
		if !req.DryRun {
			if err := n.Propose(ctx, state.StartEmpty{Component: component, Epoch: held.Epoch}); err != nil {
				c.Error = err.Error()
			}
			c.Deleted = c.Error == ""
		}
		out = append(out, c)
	}
	return out
}

// dropBeyond drops the snapshots that were asked for, and marks the collected states of which none stays.
func (n *Server) dropBeyond(ctx context.Context, req api.GCRequest, asked plan.Collection, before *state.State, collected []api.CollectedState) ([]api.DroppedSnapshot, error) {
	out := []api.DroppedSnapshot{}
	if req.Keep == nil && !req.Strays {
		return out, nil
	}
	s, err := n.cfg.Replica.Read(ctx)
	if err != nil {
		return out, err
	}
	if req.DryRun {
		asked.Ending = ending(s, asked, collected)
	}
	for i, c := range collected {
		collected[i].Erased = asked.Erases(s, state.CustodyKey(req.System, c.Service, c.Container))
	}
	keys := map[bool][]string{} // by DropSnapshots.Undeployed
	for _, snap := range asked.Snapshots(s, before) {
		x := api.DroppedSnapshot{Service: snap.Service, Container: snap.Container, Generation: snap.Generation, ID: snap.ID, At: snap.At, Size: snap.Size, Stray: snap.Kind().IsStray()}
		justTakenOn := s.NodeName(snap.Node)
		if before.Snapshots.Has(snap.Key()) {
			justTakenOn = ""
		}
		if req.Planned.AllowsSnapshot(x, justTakenOn) {
			erases := asked.Erases(s, snap.CustodyKey())
			keys[erases] = append(keys[erases], snap.Key())
			out = append(out, x)
		}
	}
	if req.DryRun {
		return out, nil
	}
	for undeployed, all := range keys {
		for some := range slices.Chunk(all, 1000) {
			if _, err := n.fsm.Propose(ctx, state.DropSnapshots{Keys: some, Undeployed: undeployed}); err != nil {
				return out, err
			}
		}
	}
	return out, nil
}

// ending returns plan.Collection.Ending for the states that a dry run has found.
func ending(s *state.State, asked plan.Collection, found []api.CollectedState) []string {
	components := asked.Forgets(s)
	for _, c := range found {
		if c.Last {
			component := state.CustodyKey(asked.System, c.Service, c.Container)
			components = slices.Concat(components, []string{component}, s.Carried(component))
		}
	}
	return components
}

// sparedStrays names those that --strays leaves. They are no files on one node.
func sparedStrays(s *state.State, req api.GCRequest, dropped []api.DroppedSnapshot) (kept []api.KeptCopy) {
	for _, snap := range s.Snapshots.Prefix(req.System + "/") {
		isAsked := req.Strays && (len(req.Services) == 0 || slices.Contains(req.Services, snap.Service))
		goes := slices.ContainsFunc(dropped, func(x api.DroppedSnapshot) bool { return x.ID == snap.ID && x.Generation == snap.Generation })
		if isAsked && !goes && plan.HasLostWrites(s, snap) {
			kept = append(kept, api.KeptCopy{Service: snap.Service, Container: snap.Container,
				Why: fmt.Sprintf("stray snapshot %d contains writes that are missing from the service's current data, and that problem is not resolved yet", snap.Generation)})
		}
	}
	return kept
}
