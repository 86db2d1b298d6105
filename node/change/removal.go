package change

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

// A node that is being removed may be up and compromised. It cannot prevent its removal: if it leads, it is deposed
// first.

const (
	askToHandOver = 3 * time.Second // time for the leader to transfer leadership
	askAgainAfter = 200 * time.Millisecond
	electWithin   = 10 * time.Second // after it was shunned
	shunFor       = 30 * time.Second // the removal is in the log by then, or has failed

	replaceKeysWithin = 3 * time.Second
)

// Remove takes a node out of the cluster for ever, and bars its key.
func (n *Nodes) Remove(ctx context.Context, req api.RemoveRequest) (api.Removal, error) {
	s := n.Cluster.State()
	node, err := cluster.MemberNamed(s, req.Node)
	if err != nil || node.ID != n.Cluster.Raft.Leader() { // a leader that is being removed may lie, so it is not asked
		s, node, err = n.Cluster.MemberNow(ctx, req.Node)
	}
	if err != nil {
		return api.Removal{}, err
	}
	had := plan.TrustIn(parsed.Model, s).ReadableBy(node.ID)
	logged := s
	s = n.Restorer.withPromotionCandidates(ctx, s, func(_, primary string) bool { return primary == node.ID })
	if err := checkPromotionCandidates(logged, s, node); err != nil {
		return api.Removal{}, err
	}
	out := api.Removal{Node: node.Name, Up: !node.Down, States: statesOf(s, node.ID), Secrets: append([]string{}, had.Secrets...),
		Data: had.Data, Certificates: had.Certificates,
		RecoveryKey: s.Cluster.Recovery.Node == node.ID, APITokens: tokensRevokedByNodeRemoval(s, node)}
	for name, remote := range s.Remotes.All() {
		if node.Server && remote.LoginCA != "" {
			out.Remotes = append(out.Remotes, name)
		}
	}
	out.At = time.Now().UTC()
	out.Lost = n.Collector.CopiesOnlyOn(ctx, s, node)
	if node.Down {
		out.Unasked = snapshots.LackWrites(s, node.ID)
	}
	if err := n.mayRemove(s, node); err != nil || req.DryRun {
		return out, err
	}
	if more := out.Beyond(req.Planned); more != "" {
		return api.Removal{}, outdatedPlan(more)
	}
	if err := n.depose(ctx, node); err != nil {
		return api.Removal{}, err
	}
	for component, all := range s.Replication.All() {
		if all.Primary != node.ID {
			continue
		}
		if _, err := n.Restorer.recordPromotionCandidate(ctx, component, state.Heir(s, component)); err != nil {
			return api.Removal{}, err
		}
	}
	if err := n.Cluster.Propose(ctx, state.RemoveNode{ID: node.ID, At: time.Now().UTC()}); err != nil {
		return api.Removal{}, err
	}
	n.Emit(api.Event{Kind: "removed", Message: fmt.Sprintf("node %s: the node was removed, and its key banned, by %s", node.Name, access.Asker(ctx, ""))})
	// The operator changes secrets and logins next, which takes the new keys.
	wait.Retry(ctx, replaceKeysWithin, 20*time.Millisecond, func() bool {
		s := n.Cluster.State()
		return !s.IsMember(node.ID) && !keyring.Exposed(s.Cluster)
	})
	return out, nil
}

// mayRemove returns why a node that is up cannot be removed through this one.
func (n *Nodes) mayRemove(s *state.State, node state.Node) error {
	switch why := state.MayBeAway(s, node.ID, n.Cluster.Voters()); {
	case node.ID == n.Cluster.Self:
		return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s is the node that you are connected to, and cannot remove itself", node.Name), Hint: "Run this on another node."}
	case node.Down:
		return nil
	case why != "":
		return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("node %s cannot be removed: %s", node.Name, why), Hint: "Start the other voters first, or add nodes. If this cannot wait, switch the node off, and see isonomia recover."}
	}
	return nil
}

// depose makes sure that the given node does not lead. It first asks the node to transfer leadership. If that fails,
// the voters disconnect it and elect another leader.
func (n *Nodes) depose(ctx context.Context, node state.Node) error {
	if n.Cluster.Raft.Leader() != node.ID {
		return nil
	}
	ask, cancel := context.WithTimeout(ctx, askToHandOver+n.Cluster.Raft.Slack())
	defer cancel()
	// A voter that has just started may be no successor yet. A leader that is shunned never learns of its removal, and runs on.
	handsOver := func() bool {
		_, err := rpc.Ask(ask, callHandover, n.Cluster.Peers, node.ID, rpc.None{})
		return err == nil || n.Cluster.Raft.Leader() != node.ID
	}
	if wait.Retry(ask, askToHandOver+n.Cluster.Raft.Slack(), askAgainAfter, handsOver) && n.otherLeads(ask, node.ID) {
		return nil
	}
	elect, cancel := context.WithTimeout(ctx, electWithin+n.Cluster.Raft.Slack())
	defer cancel()
	n.Upkeep.Shun(node.ID, shunFor)
	others := slices.DeleteFunc(n.Cluster.Voters(), func(id string) bool { return id == node.ID || id == n.Cluster.Self })
	for _, a := range rpc.Each(others, func(id string) (rpc.None, error) {
		return rpc.Ask(elect, callShun, n.Cluster.Peers, id, rpc.Text(node.ID))
	}) {
		if a.Err != nil {
			n.Log.Warn("cannot ask a voter to disconnect from the leader that is being removed", "voter", a.Node, "err", a.Err)
		}
	}
	if n.otherLeads(elect, node.ID) {
		return nil
	}
	return &api.Error{Code: api.CodeNoQuorum, Message: fmt.Sprintf("node %s is the leader, and the other voters have not elected a new leader", node.Name), Hint: "Switch the node off, then try again."}
}

// otherLeads waits until a node other than id leads, and reports whether that happened before ctx ended.
func (n *Nodes) otherLeads(ctx context.Context, id string) bool {
	for ctx.Err() == nil {
		if l := n.Cluster.Raft.Leader(); l != "" && l != id {
			return true
		}
		wait.For(ctx, 20*time.Millisecond)
	}
	return false
}

func (n *Nodes) handleHandover(ctx context.Context, _ rpc.None) (rpc.None, error) {
	return rpc.None{}, n.Cluster.Raft.TransferLeadership(ctx)
}

func (n *Nodes) handleShun(ctx context.Context, id rpc.Text) (rpc.None, error) {
	n.Log.Warn("the leader is about to be removed from the cluster, so this node closes its connections to the leader", "node", string(id), "by", access.Node(ctx))
	n.Upkeep.Shun(string(id), shunFor)
	return rpc.None{}, nil
}

// statesOf returns what would happen to the states on a node if it were removed.
func statesOf(s *state.State, id string) []api.RemovedState {
	out := []api.RemovedState{}
	for key, c := range s.Custody.All() {
		if endsWithNode := state.IsMirror(key) && state.Heir(s, key).Node == ""; endsWithNode || !s.DependsOn(key, id) {
			continue
		}
		var st api.RemovedState
		st.System, st.Service, _ = state.SplitCustodyKey(key)
		source := key
		if _, inServer := s.Successor(c.Carrier, id); inServer {
			source = c.Carrier
			_, st.Server, _ = state.SplitCustodyKey(c.Carrier)
		}
		best, _ := s.Successor(source, id)
		if best.IsReplica() {
			st.Promotion = toAPIPromotion(s, source, best.Replica)
		}
		if !best.InReach {
			st.DownNode = s.NodeName(best.Node)
		}
		st.Generation = best.Snapshot.Generation
		st.Remote = best.Remote
		if st.Generation != 0 {
			st.At = &best.At
		}
		hasNoCopy := best.Kind == "" && !s.IsRebuiltFromDumps(key)
		st.Waits = hasNoCopy || best.NeedsRestore(source)
		out = append(out, st)
	}
	return out
}

// outdatedPlan refuses a request that would give up more than its plan has named.
func outdatedPlan(change string) error {
	return &api.Error{Code: api.CodeConflict, Message: "the cluster has changed since the plan was shown: " + change, Hint: "Nothing was done. Run the command again."}
}

// tokensRevokedByNodeRemoval returns the names of the tokens that the removal of a node revokes.
func tokensRevokedByNodeRemoval(s *state.State, node state.Node) (names []string) {
	kept := s.MetricsTokens()
	for id, t := range s.APITokens.All() {
		if node.Server && !kept.Has(id) {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return names
}
