// Package gc finds the copies of the services' data on all nodes, and deletes those that a user no longer wants.
package gc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/content"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

// Collector carries out isonomia gc. Each node deletes its own files.
type Collector struct {
	Cluster *cluster.Client
	Agent   *agent.Agent
	Content *content.Store
	// HoldDeployments is change.Deployer.HoldForDeletion.
	HoldDeployments func(ctx context.Context, system string) (release func())
}

var callGC = rpc.Call[api.GCRequest, api.GC]{Pattern: "POST /v1/gc", From: rpc.AsRoute}

var CallComponents = rpc.Call[string, map[string]bool]{Pattern: "POST /components", From: rpc.Managers, Idempotent: true, Timeout: cluster.ObservePatience}

// Collect makes every live node delete its unwanted states and packages, or list them, and drops snapshots.
func (n *Collector) Collect(ctx context.Context, req api.GCRequest) (api.GC, error) {
	req.System = cluster.SystemOf(req.System)
	if req.Keep != nil && *req.Keep < 0 {
		return api.GC{}, &api.Error{Code: api.CodeUsage, Message: "the number of snapshots to keep cannot be negative"}
	}
	if access.Node(ctx) != "" {
		return n.collectHere(ctx, req)
	}
	var err error
	before := n.Cluster.State()
	if req.Strays || req.Keep != nil {
		if before, err = n.Cluster.Read(ctx); err != nil {
			return api.GC{}, err
		}
	}
	if deletesUndeployedData(before, req) {
		defer n.HoldDeployments(ctx, req.System)()
	}
	if req.Undeployed {
		n.awaitStop(ctx, req.System)
	}
	out, unreached := n.askAllForGarbage(ctx, req)
	if err := CheckServicesKnown(n.Cluster.State(), req, out); err != nil && !req.Undeployed && len(out.Unreached) == 0 {
		return api.GC{}, err
	}
	asked := snapshots.Collection{System: req.System, Services: req.Services, Keep: req.Keep, Strays: req.Strays, Undeployed: req.Undeployed}
	out.States = append(out.States, n.forgetLost(ctx, req, asked)...)
	if req.Undeployed {
		if err := n.discardRest(ctx, req, &out, unreached); err != nil {
			return out, err
		}
	}
	out.Snapshots, err = n.dropBeyond(ctx, req, asked, before, out.States)
	out.Kept = append(out.Kept, sparedStrays(n.Cluster.State(), req, out.Snapshots)...)
	return out, err
}

// deletesUndeployedData reports whether a request may delete data that a deployment would start on. Old copies and packages are no such data.
func deletesUndeployedData(s *state.State, req api.GCRequest) bool {
	if req.DryRun || req.Undeployed {
		return !req.DryRun
	}
	for component := range s.Custody.Refs(req.System + "/") {
		_, service, _ := state.SplitCustodyKey(component)
		if !s.IsDeployed(component) && (len(req.Services) == 0 || slices.Contains(req.Services, service)) {
			return true
		}
	}
	return false
}

// collectHere does this node's part of gc.
func (n *Collector) collectHere(ctx context.Context, req api.GCRequest) (out api.GC, err error) {
	if out.Logs, err = n.Agent.Garbage.DeleteLogs(ctx, req); err != nil { // first, because a last snapshot may need their space
		return out, err
	}
	out.States, out.Kept, err = n.Agent.Garbage.Run(ctx, req)
	if err == nil && req.Packages {
		out.Packages = []api.CollectedPackages{n.Content.CollectNow(ctx, req.DryRun)}
	}
	return out, err
}

// CheckServicesKnown returns the error for a service that has no instance, state, snapshot or log.
func CheckServicesKnown(s *state.State, req api.GCRequest, found api.GC) error {
	known := state.KnownServices(s, req.System)
	for _, f := range found.States {
		known = append(known, f.Service)
	}
	for _, l := range found.Logs {
		known = append(known, l.Service)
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
func (n *Collector) askAllForGarbage(ctx context.Context, req api.GCRequest) (out api.GC, unreached []string) {
	out = api.GC{States: []api.CollectedState{}, Unreached: []string{}, Packages: []api.CollectedPackages{}}
	for _, a := range rpc.OnEach(ctx, callGC, n.Cluster.Up, cluster.IDsByName(n.Cluster.State()), req, n.collectHere) {
		out.Packages = append(out.Packages, a.Value.Packages...)
		out.Kept = append(out.Kept, a.Value.Kept...)
		out.Logs = append(out.Logs, a.Value.Logs...)
		if out.States = append(out.States, a.Value.States...); a.Err != nil {
			out.Unreached = append(out.Unreached, fmt.Sprintf("%s: %v", n.Cluster.State().NodeName(a.Node), a.Err))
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
func (n *Collector) forgetLost(ctx context.Context, req api.GCRequest, asked snapshots.Collection) (out []api.CollectedState) {
	s := n.Cluster.State()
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
			if err := n.Cluster.Propose(ctx, state.StartEmpty{Component: component, Epoch: held.Epoch}); err != nil {
				c.Error = err.Error()
			}
			c.Deleted = c.Error == ""
		}
		out = append(out, c)
	}
	return out
}

// dropBeyond drops the snapshots that were asked for, and marks the collected states of which none stays.
func (n *Collector) dropBeyond(ctx context.Context, req api.GCRequest, asked snapshots.Collection, before *state.State, collected []api.CollectedState) ([]api.DroppedSnapshot, error) {
	out := []api.DroppedSnapshot{}
	if req.Keep == nil && !req.Strays {
		return out, nil
	}
	s, err := n.Cluster.Read(ctx)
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
			if _, err := n.Cluster.Raft.Propose(ctx, state.DropSnapshots{Keys: some, Undeployed: undeployed}); err != nil {
				return out, err
			}
		}
	}
	return out, nil
}

// ending returns snapshots.Collection.Ending for the states that a dry run has found.
func ending(s *state.State, asked snapshots.Collection, found []api.CollectedState) []string {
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
		if isAsked && !goes && snapshots.HasLostWrites(s, snap) {
			kept = append(kept, api.KeptCopy{Service: snap.Service, Container: snap.Container,
				Why: fmt.Sprintf("stray snapshot %d contains writes that are missing from the service's current data, and that problem is not resolved yet", snap.Generation)})
		}
	}
	return kept
}

// An undeploy that deletes data promises that the data does not return. The rest of this file keeps that promise for the copies that no node has deleted.

// awaitStop waits until the undeployed services can no longer be running. If that takes too long, discardRest reports them.
func (n *Collector) awaitStop(ctx context.Context, system string) {
	wait.Retry(ctx, 5*reconcile.FenceAfter, 100*time.Millisecond, func() bool { return !reconcile.IsStillStopping(n.Cluster.Raft.State(), system) })
}

// discardRest ends the requested data that is left after the nodes have done their part, which is in done. unreached has the ids of the nodes that did
// nothing. It adds to done what it has discarded, or why it could not.
func (n *Collector) discardRest(ctx context.Context, req api.GCRequest, done *api.GC, unreached []string) error {
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return err
	}
	components := componentsToDiscard(s, req, *done)
	cmd, refused := state.DiscardData{Nodes: unreached}, map[string]string(nil)
	cmd.Components, refused = reconcile.Discardable(s, components)
	done.Kept = slices.DeleteFunc(done.Kept, func(k api.KeptCopy) bool {
		node, member := s.NodeByName(k.Node)
		goes := member && slices.Contains(cmd.Components, state.CustodyKey(req.System, k.Service, k.Container))
		if goes {
			cmd.Nodes = append(cmd.Nodes, node.ID)
		}
		return goes
	})
	if !req.DryRun && len(cmd.Components) > 0 {
		if err := n.Cluster.Propose(ctx, cmd); err != nil {
			return err
		}
	}
	for _, component := range components {
		held, remains := s.Custody.Get(component)
		isListed := func(c api.CollectedState) bool { return c.Last && componentOf(req, c) == component }
		if !remains || slices.ContainsFunc(done.States, isListed) {
			continue
		}
		c := api.CollectedState{Node: cmp.Or(s.NodeName(cmp.Or(held.Node, held.From, held.Attempt.From)), "no node"), Error: refused[component],
			Why: "the node removes its files as soon as it can, and keeps them as a stray snapshot"}
		if c.Deleted = c.Error == "" && !req.DryRun; c.Error != "" {
			c.Why = c.Error
		}
		_, c.Service, c.Container = state.SplitCustodyKey(component)
		done.States = append(done.States, c)
	}
	return nil
}

func componentOf(req api.GCRequest, c api.CollectedState) string {
	return state.CustodyKey(req.System, c.Service, c.Container)
}

// componentsToDiscard returns the requested components of which anything is known. It omits those that a node has failed to delete, and those that
// the user has not confirmed.
func componentsToDiscard(s *state.State, req api.GCRequest, done api.GC) []string {
	known := map[string]bool{}
	for component := range s.Custody.Refs(req.System + "/") {
		known[component] = true
	}
	for _, snap := range s.Snapshots.Refs(req.System + "/") {
		known[snap.CustodyKey()] = true
	}
	for _, k := range done.Kept {
		known[state.CustodyKey(req.System, k.Service, k.Container)] = true
	}
	return slices.DeleteFunc(state.SortedKeys(known), func(component string) bool {
		_, service, _ := state.SplitCustodyKey(component)
		isIt := func(c api.CollectedState) bool { return componentOf(req, c) == component }
		isAsked := (len(req.Services) == 0 || slices.Contains(req.Services, service)) && (req.Planned == nil || slices.ContainsFunc(req.Planned.States, isIt))
		hasFailed := slices.ContainsFunc(done.States, func(c api.CollectedState) bool { return isIt(c) && c.Error != "" })
		return !isAsked || hasFailed || state.IsMirror(component) // a mirror ends with its last volume
	})
}

func (n *Collector) StartWithEmptyData(ctx context.Context, s *state.State, component string) (err error) {
	if !s.IsLost(component) {
		if err := n.Cluster.Propose(ctx, state.StartEmpty{Component: component, Epoch: s.Custody.At(component).Epoch}); err != nil {
			return err
		}
		if s, err = n.Cluster.Read(ctx); err != nil {
			return err
		}
	}
	// Remove old data on all nodes first, or the service could start on it.
	system, service, _ := state.SplitCustodyKey(component)
	for _, a := range rpc.OnEach(ctx, callGC, n.Cluster.Up, cluster.IDsByName(s), api.GCRequest{System: system, Services: []string{service}}, n.collectHere) {
		if a.Err != nil && snapshots.Hosts(s, a.Node, component) {
			return fmt.Errorf("cannot check %s for old data of %s: %w", s.NodeName(a.Node), service, a.Err)
		}
		for _, old := range a.Value.States {
			if old.Error != "" {
				return fmt.Errorf("%s cannot start with empty data, because of its old data on %s: %s", service, old.Node, old.Error)
			}
		}
	}
	return n.Cluster.Propose(ctx, state.StartEmpty{Component: component, Epoch: s.Custody.At(component).Epoch})
}
