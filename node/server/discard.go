package server

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// An undeploy that deletes data promises that the data does not return. This file keeps that promise for the copies that no node has deleted.

// awaitStop waits until the undeployed services can no longer be running. If that takes too long, discardRest reports them.
func (n *Server) awaitStop(ctx context.Context, system string) {
	wait.Retry(ctx, 5*reconcile.FenceAfter, 100*time.Millisecond, func() bool { return !reconcile.IsStillStopping(n.fsm.State(), system) })
}

// discardRest ends the requested data that is left after the nodes have done their part, which is in done. unreached has the ids of the nodes that did
// nothing. It adds to done what it has discarded, or why it could not.
func (n *Server) discardRest(ctx context.Context, req api.GCRequest, done *api.GC, unreached []string) error {
	s, err := n.cfg.Replica.Read(ctx)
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
		if err := n.Propose(ctx, cmd); err != nil {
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
