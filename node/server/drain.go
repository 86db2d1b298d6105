package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

func memberNamed(s *state.State, name string) (state.Node, error) {
	node, ok := s.NodeByName(name)
	if ok {
		return node, nil
	}
	var names []string
	for _, m := range s.Nodes.All() {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return node, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no node %q", name), Hint: "Members are " + strings.Join(names, ", ") + "."}
}

// memberNow is memberNamed on a State as new as the leader's.
func (n *Server) memberNow(ctx context.Context, name string) (*state.State, state.Node, error) {
	s, err := n.cfg.Replica.Read(ctx)
	if err != nil {
		return nil, state.Node{}, err
	}
	node, err := memberNamed(s, name)
	return s, node, err
}

// postDrain starts or ends the drain of a node.
func (n *Server) postDrain(r *http.Request) (any, error) {
	req, err := decode[api.DrainRequest](r)
	if err != nil {
		return nil, err
	}
	s, err := n.cfg.Replica.Read(r.Context())
	if err != nil {
		return nil, err
	}
	node, _, err := decideDrain(s, req, func(string) bool { return true })
	if err != nil {
		return nil, err
	}
	if err := n.Propose(r.Context(), state.DrainNode{ID: node.ID, On: !req.Undo}); err != nil {
		return nil, err
	}
	what := "is drained, at a user's request"
	if req.Undo {
		what = "accepts instances again, at a user's request"
	}
	n.cfg.Emit(api.Event{Kind: "drain", Message: "node " + node.Name + " " + what})
	return api.Node{ID: node.ID, Name: node.Name}, nil
}

// decideDrain returns the node, and the State in which the request is granted. It refuses to drain a node with data of
// a visible system that no other node's server can load.
func decideDrain(s *state.State, req api.DrainRequest, visible func(system string) bool) (node state.Node, then *state.State, err error) {
	if node, err = memberNamed(s, req.Node); err != nil {
		return node, nil, err
	}
	then = plan.WithNodes(s, func(n state.Node) state.Node { n.Draining = !req.Undo; return n }, node.ID)
	for system := range s.Systems.All() {
		if req.Undo || !visible(system) {
			continue
		}
		if err := plan.CheckSwitchovers(ParseModel, then, system, node.ID); err != nil {
			hint := "Install the same PostgreSQL on another node with the same operating system."
			if s.Replication.At(state.MirrorKey(system)).Primary == node.ID {
				hint = "Bring the node with the replica back online, or add a node that is allowed to store this data."
			}
			return node, nil, &api.Error{Code: api.CodeConflict, Message: err.Error(), Hint: hint}
		}
		if err := checkAdaptation(then, system, func(component string) bool { return s.Custody.At(component).Node == node.ID }); err != nil {
			return node, nil, err
		}
	}
	return node, then, nil
}

func drainedReplicas(s *state.State, system string) (all []api.DrainedReplica) {
	for _, r := range plan.DrainedReplicas(ParseModel, s, system) {
		all = append(all, api.DrainedReplica{Service: r.Service, Node: s.NodeName(r.Node), Stays: r.Stays, Message: r.Message})
	}
	return all
}

// postLeave takes an empty node out of the cluster.
func (n *Server) postLeave(r *http.Request) (any, error) {
	req, err := decode[api.DrainRequest](r)
	if err != nil {
		return nil, err
	}
	if err := n.storeUnused(r.Context(), req.Node); err != nil {
		return nil, err
	}
	n.leaving.Lock()
	defer n.leaving.Unlock()
	s, node, err := n.memberNow(r.Context(), req.Node)
	switch {
	case err != nil:
		return nil, err
	case node.Left:
		return api.Node{ID: node.ID, Name: node.Name}, nil
	case node.Down:
		return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("node %s is down", node.Name), Hint: fmt.Sprintf("A node that is down cannot leave the cluster. Remove it instead: isonomia remove %s.", node.Name)}
	}
	if why := plan.MayLeave(ParseModel, s, node.ID); why != "" {
		return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("node %s cannot leave yet: %s", node.Name, why),
			Hint: fmt.Sprintf("isonomia leave %s drains the node, and waits until it can leave.", node.Name)}
	}
	if err := n.Propose(r.Context(), state.Leave{ID: node.ID, Epoch: node.Epoch}); err != nil {
		return nil, err
	}
	n.cfg.Emit(api.Event{Kind: "left", Message: "node " + node.Name + " has left the cluster, at a user's request"})
	return api.Node{ID: node.ID, Name: node.Name}, nil
}

// storeUnused has a drained node give up the data of undeployed services to snapshots, which other nodes then fetch. Waiting
// does not end its errors about such data, so they name the service in Where.
func (n *Server) storeUnused(ctx context.Context, name string) error {
	s, node, err := n.memberNow(ctx, name)
	if err != nil || node.Down || !node.Draining {
		return err
	}
	for _, component := range s.UnusedOn(node.ID) {
		system, service, _ := state.SplitCustodyKey(component)
		stays := &api.Error{Code: api.CodeConflict, Where: service,
			Message: fmt.Sprintf("node %s cannot leave: it has the data of %s (system %s), which is not deployed", node.Name, service, system),
			Hint: fmt.Sprintf("Deploy the service again, so that its data moves to another node. Or delete the data with isonomia gc --system %s, which keeps a last snapshot. "+
				"Then repeat isonomia leave %s; the node stays drained.", system, node.Name)}
		if !s.CanStoreUnused(component) {
			return stays
		}
		_, err := rpc.On(ctx, callStoreUnused, n.nodes, node.ID, component, n.storeUnusedHere)
		if code := api.CodeOf(err); ctx.Err() != nil || code == api.CodeUnreachable || code == api.CodeNoQuorum {
			return err
		}
		if err != nil {
			stays.Message += fmt.Sprintf(", and the data could not be saved: %v", err)
			stays.Hint = fmt.Sprintf("Fix that error, and repeat isonomia leave %s; the node stays drained. isonomia remove %[1]s discards any data that no other node has.", node.Name)
			return stays
		}
	}
	return nil
}

func (n *Server) storeUnusedHere(ctx context.Context, component string) (struct{}, error) {
	return struct{}{}, n.cfg.Agent.Garbage.StoreUnused(ctx, component)
}
