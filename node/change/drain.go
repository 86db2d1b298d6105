package change

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/gc"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
)

// Nodes drains nodes, lets them leave, and removes them.
type Nodes struct {
	Cluster   *cluster.Client
	Agent     *agent.Agent
	Upkeep    *trust.Upkeep
	Restorer  *Restorer
	Collector *gc.Collector
	Emit      func(api.Event)
	Log       *slog.Logger

	leaving sync.Mutex // held while a node is taken out: a sequence and its client may both ask for that
}

// Drain starts or ends the drain of a node.
func (n *Nodes) Drain(ctx context.Context, req api.DrainRequest) (api.Node, error) {
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return api.Node{}, err
	}
	node, _, err := decideDrain(s, req, func(string) bool { return true })
	if err == nil && !req.Undo {
		err = n.checkRoomToSave(ctx, s, node)
	}
	if err != nil {
		return api.Node{}, err
	}
	if err := n.Cluster.Propose(ctx, state.DrainNode{ID: node.ID, On: !req.Undo}); err != nil {
		return api.Node{}, err
	}
	what := "is drained, at a user's request"
	if req.Undo {
		what = "accepts instances again, at a user's request"
	}
	n.Emit(api.Event{Kind: "drain", Message: "node " + node.Name + " " + what})
	return api.Node{ID: node.ID, Name: node.Name}, nil
}

// checkRoomToSave refuses to drain a node whose services would stop, and then be unable to save their data for the move.
func (n *Nodes) checkRoomToSave(ctx context.Context, s *state.State, node state.Node) error {
	mustSave := false
	for _, r := range s.Instances.Refs(node.ID + "/") {
		mustSave = mustSave || r.Managed && !r.Replicates && !r.OnMirror() && r.Spec.HostPath == ""
	}
	if node.Down || !mustSave {
		return nil
	}
	if isFull, _ := rpc.On(ctx, callIsDiskKeptFull, n.Cluster.All, node.ID, struct{}{}, n.Agent.IsDiskKeptFull); !isFull { // a silent node may be drained
		return nil
	}
	return &api.Error{Code: api.CodeConflict, Hint: "isonomia status --all shows how to free space.",
		Message: fmt.Sprintf("node %s was not drained: its disk is full and a program keeps filling it, so its services could not save their data for the move", node.Name)}
}

// decideDrain returns the node, and the State in which the request is granted. It refuses to drain a node with data of
// a visible system that no other node's server can load.
func decideDrain(s *state.State, req api.DrainRequest, visible func(system string) bool) (node state.Node, then *state.State, err error) {
	if node, err = cluster.MemberNamed(s, req.Node); err != nil {
		return node, nil, err
	}
	if o := plan.CommandOn(s, node.ID); o != nil && !req.Undo && visible(o.System) {
		return node, nil, commandInTheWay(s, o)
	}
	then = plan.WithNodes(s, func(n state.Node) state.Node { n.Draining = !req.Undo; return n }, node.ID)
	for system := range s.Systems.All() {
		if req.Undo || !visible(system) {
			continue
		}
		if err := plan.CheckSwitchovers(parsed.Model, then, system, node.ID); err != nil {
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

// Leave takes an empty node out of the cluster.
func (n *Nodes) Leave(ctx context.Context, req api.DrainRequest) (api.Node, error) {
	if err := n.storeUnused(ctx, req.Node); err != nil {
		return api.Node{}, err
	}
	n.leaving.Lock()
	defer n.leaving.Unlock()
	s, node, err := n.Cluster.MemberNow(ctx, req.Node)
	switch {
	case err != nil:
		return api.Node{}, err
	case node.Left:
		return api.Node{ID: node.ID, Name: node.Name}, nil
	case node.Down:
		return api.Node{}, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("node %s is down", node.Name), Hint: fmt.Sprintf("A node that is down cannot leave the cluster. Remove it instead: isonomia remove %s.", node.Name)}
	}
	if why := plan.MayLeave(parsed.Model, s, node.ID); why != "" {
		return api.Node{}, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("node %s cannot leave yet: %s", node.Name, why),
			Hint: fmt.Sprintf("isonomia leave %s drains the node, and waits until it can leave.", node.Name)}
	}
	if err := n.Cluster.Propose(ctx, state.Leave{ID: node.ID, Epoch: node.Epoch}); err != nil {
		return api.Node{}, err
	}
	n.Emit(api.Event{Kind: "left", Message: "node " + node.Name + " has left the cluster, at a user's request"})
	return api.Node{ID: node.ID, Name: node.Name}, nil
}

// storeUnused has a drained node give up the data of undeployed services to snapshots, which other nodes then fetch. Waiting
// does not end its errors about such data, so they name the service in Where.
func (n *Nodes) storeUnused(ctx context.Context, name string) error {
	s, node, err := n.Cluster.MemberNow(ctx, name)
	if err != nil || node.Down || !node.Draining {
		return err
	}
	for _, component := range s.UnusedOn(node.ID) {
		system, service, _ := state.SplitCustodyKey(component)
		stays := &api.Error{Code: api.CodeConflict, Where: service,
			Message: fmt.Sprintf("node %s cannot leave: it has the data of %s (system %s), which is not deployed", node.Name, service, system),
			Hint: fmt.Sprintf("Deploy the service again, so that its data moves to another node. Or delete the data with isonomia gc --system %s --service %s, which keeps a last snapshot. "+
				"Then repeat isonomia leave %s; the node stays drained.", system, service, node.Name)}
		if !s.CanStoreUnused(component) {
			return stays
		}
		_, err := rpc.On(ctx, callStoreUnused, n.Cluster.All, node.ID, component, n.storeUnusedHere)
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

func (n *Nodes) storeUnusedHere(ctx context.Context, component string) (struct{}, error) {
	return struct{}{}, n.Agent.Garbage.StoreUnused(ctx, component)
}
