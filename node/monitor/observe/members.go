package observe

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// Members describes the members of the cluster and their health, without asking them.
type Members struct {
	Cluster *cluster.Client
	FaultOf func(state.Node, mesh.Member) string // returns a member's fault in words; "" if it has none
}

func (n *Members) List() api.Members {
	s := n.Cluster.State()
	gossip := n.gossip()
	voters := map[string]bool{}
	for _, srv := range n.Cluster.Raft.Servers() {
		voters[srv.ID] = srv.Voter
	}
	out := api.Members{Members: []api.Member{}, Warning: cmp.Or(n.noLeader(), n.faults(s, gossip), fewNodes(s))}
	for id, node := range s.Nodes.All() {
		m := api.Member{ID: id, Name: node.Name, Zone: node.Zone(), Attributes: node.Attributes, Version: node.Version,
			Status: memberStatus(node, gossip[id], id == n.Cluster.Self), Role: n.role(node, voters), Note: n.memberNote(node, gossip[id]), Sick: n.sickness(node), Systems: node.Systems}
		m.Via = s.Nodes.At(n.Cluster.Mesh.Via(id)).Name
		if addr, ok := n.Cluster.Mesh.Resolve(id); ok {
			m.Address = addr
		}
		if id == n.Cluster.Self {
			m.Address = n.Cluster.Mesh.Addr()
		}
		out.Members = append(out.Members, m)
	}
	slices.SortFunc(out.Members, func(a, b api.Member) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// Inventory describes the members, with the attributes that the model m gives them. m may be nil.
func (n *Members) Inventory(s *state.State, m *config.Model) []api.InventoryNode {
	gossip := n.gossip()
	out := []api.InventoryNode{}
	for _, info := range inventory.Infrastructure(s, m) {
		node := s.Nodes.At(info.ID)
		a := api.InventoryNode{Name: info.Name, Address: node.Host, Status: memberStatus(node, gossip[info.ID], info.ID == n.Cluster.Self),
			Attributes: map[string]string{}, Containers: map[string]map[string]string{}, Provenance: map[string]string{}}
		for k, v := range info.Attributes {
			a.Attributes[k], a.Provenance[k] = v.Text, string(v.From)
		}
		for c, settings := range info.Containers {
			a.Containers[c] = map[string]string{}
			for k, v := range settings {
				a.Containers[c][k], a.Provenance[c+"."+k] = v.Text, string(v.From)
			}
		}
		out = append(out, a)
	}
	return out
}

// gossip returns gossip's view of each member, by id.
func (n *Members) gossip() map[string]mesh.Member {
	members := map[string]mesh.Member{}
	for _, m := range n.Cluster.Mesh.Members() {
		members[m.ID] = m
	}
	return members
}

// memberStatus joins the views of State and of gossip. Only a node that is down in State loses its services; gossip is
// earlier, and only a hint.
func memberStatus(n state.Node, g mesh.Member, self bool) string {
	switch {
	case n.Removed:
		return "removed"
	case n.Left:
		return "left"
	case n.Off:
		return "off"
	case n.Down:
		return "failed"
	case n.Away > 0 && !self && g.Status != mesh.StatusAlive:
		return "away"
	case n.Draining:
		return "draining"
	case self || g.Status == mesh.StatusAlive:
		return "alive"
	}
	return "suspect"
}

func (n *Members) role(node state.Node, voters map[string]bool) string {
	voter, server := voters[node.ID]
	switch {
	case !node.Server:
		return state.RoleWorker
	case node.ID == n.Cluster.Raft.Leader():
		return "leader"
	case voter:
		return "voter"
	case server:
		return "standby"
	}
	return "follower"
}

func (n *Members) memberNote(node state.Node, g mesh.Member) string {
	if node.ID == n.Cluster.Self && n.Cluster.Raft.Err() != nil {
		return n.Cluster.Raft.Err().Error()
	}
	if fault := n.FaultOf(node, g); fault != "" {
		return fault
	}
	if node.Removed {
		return "the node's exclusive services start on other nodes when its last lease has expired"
	}
	if n.Cluster.State().IsTooNewFor(node) {
		return "node " + node.Name + " must be upgraded"
	}
	switch {
	case node.Off:
		return "the node was switched off after it had stopped its services"
	case node.Away > 0:
		return "the node's services keep running; its agent is expected back by " + node.BackBy.Local().Format(time.TimeOnly)
	case node.Fenced:
		return "down: services with a short lease have stopped on this node, but others may still be running"
	}
	return n.sickness(node)
}

// sickness returns why a node takes no new instances, or "". For this node it asks the disk watch, which may be ahead
// of State.
func (n *Members) sickness(node state.Node) string {
	if node.ID == n.Cluster.Self {
		return n.Cluster.Replica.Disk.Sick()
	}
	return node.Sick
}

// sickNodes returns the sick members, by name.
func (n *Members) sickNodes(s *state.State) []api.SickNode {
	var out []api.SickNode
	for _, node := range s.Nodes.All() {
		if why := n.sickness(node); why != "" && !node.Left {
			out = append(out, api.SickNode{Node: node.Name, Why: why})
		}
	}
	slices.SortFunc(out, func(a, b api.SickNode) int { return cmp.Compare(a.Node, b.Node) })
	return out
}

// noLeader explains what the lack of a leader means.
func (n *Members) noLeader() string {
	if n.Cluster.Raft.Leader() != "" {
		return ""
	}
	return "no leader: nothing can be changed until a leader is elected, which requires more than half of the voters to be up; if the voters are permanently lost, run isonomia recover"
}

// fewNodes explains what too few nodes mean.
func fewNodes(s *state.State) string {
	up := 0
	for _, node := range s.Nodes.All() {
		if !node.Left && !node.Removed {
			up++
		}
	}
	switch {
	case up == 1:
		return "one node: no failover, and the cluster state is stored on one disk only"
	case up == 2:
		return "two nodes: no failover, and the cluster state is stored on one disk only; while the voting node is down, nothing can be changed, and services with a lease stop on the other node; if the voting node is lost, run isonomia recover on the other node"
	}
	return ""
}

// faults names the members that no longer apply the log.
func (n *Members) faults(s *state.State, gossip map[string]mesh.Member) string {
	var out []string
	for id, node := range s.Nodes.All() {
		if fault := n.FaultOf(node, gossip[id]); fault != "" && id != n.Cluster.Self {
			out = append(out, node.Name+" no longer applies the cluster's Raft log: "+fault)
		}
	}
	if err := n.Cluster.Raft.Err(); err != nil {
		out = append(out, "this node no longer applies the cluster's Raft log: "+err.Error())
	}
	return strings.Join(out, "; ")
}

const maxNodesProbedPerRequest = 4 // the most nodes that one request probes, because each probe may cost a handshake

// AddRoundTripsAndClockOffsets fills in the round trips and clock offsets. Gossip has measured them, unless a node is new or very far away.
func (n *Members) AddRoundTripsAndClockOffsets(ctx context.Context, list []api.Member) {
	ctx, cancel := context.WithTimeout(ctx, cluster.LatencyProbeTimeout)
	defer cancel()
	var unknown []string
	for _, i := range rand.Perm(len(list)) {
		id := list[i].ID
		if _, ok := n.Cluster.Mesh.Sample(id); !ok && id != n.Cluster.Self && n.Cluster.Mesh.Status(id) == mesh.StatusAlive && len(unknown) < maxNodesProbedPerRequest {
			unknown = append(unknown, id)
		}
	}
	rpc.Each(unknown, func(id string) (struct{}, error) { return struct{}{}, n.Cluster.Mesh.Probe(ctx, id) })
	for i := range list {
		s, _ := n.Cluster.Mesh.Sample(list[i].ID)
		list[i].RTT = s.RTT
		if s.HasOffset {
			list[i].ClockOffset = &s.Offset
		}
	}
}
