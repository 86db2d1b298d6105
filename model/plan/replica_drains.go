package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// DrainedReplica describes a replica on a node that is being drained.
type DrainedReplica struct {
	Service string
	Node    string // id of the drained node
	Stays   bool   // the replica cannot be replaced now, so the drain does not wait for it
	Message string

	component string
}

// DrainedReplicas returns the replicas of a system's servers and mirror that are on nodes being drained.
func DrainedReplicas(parse config.Parser, s *state.State, system string) (found []DrainedReplica) {
	for component, all := range s.Replication.Prefix(system + "/") {
		_, service, _ := state.SplitCustodyKey(component)
		for _, successor := range all.Replicas {
			if successor.Replaces != successor.Node && s.Nodes.At(successor.Replaces).Draining {
				found = append(found, pendingMirrorReplacement(s, component, successor))
			}
		}
		for _, node := range all.Nodes() {
			if !s.Nodes.At(node).Draining {
				continue
			}
			stays, why := true, "is not replaced while the primary is not running"
			switch x := deployedReplicaPlanner(parse, s, component); {
			case x == nil || s.Nodes.At(all.Primary).Down || query.NewestInstance(s, component).Halted != "":
			case len(x.fillToReplicaCount(all.Nodes())) < x.server.State.Replicas:
				why = "cannot be replaced (" + x.describeUnsuitableNodes() + ")"
			case state.IsMirror(component):
				stays = false
				why = "moves to another node; the data is not mirrored until the new replica is in sync"
			default:
				stays, why = false, "is removed once another replica is in sync"
			}
			found = append(found, DrainedReplica{service, node, stays, fmt.Sprintf("the replica of %s on %s %s", service, s.NodeName(node), why), component})
		}
	}
	return found
}

// pendingMirrorReplacement makes a drain wait for the new replica of a mirror, although the drained node is already no longer the replica.
func pendingMirrorReplacement(s *state.State, component string, successor state.Replica) DrainedReplica {
	name := s.NodeName(successor.Node)
	r := DrainedReplica{Service: state.MirrorService, Node: successor.Replaces, Stays: true, component: component}
	switch {
	case s.Nodes.At(successor.Node).Down || s.Nodes.At(s.Replication.At(component).Primary).Down:
		r.Message = fmt.Sprintf("the new replica of %s on %s cannot receive data while a node of the mirror is down", r.Service, name)
	case successor.Problem != "":
		r.Message = fmt.Sprintf("the new replica of %s on %s is failing (%s)", r.Service, name, successor.Problem)
	default:
		r.Stays = false
		r.Message = fmt.Sprintf("the new replica of %s on %s is not in sync yet", r.Service, name)
	}
	return r
}

// MayLeave returns why a node cannot leave yet, or "". Beyond state.MayLeave, it waits until the node's clients use other nodes, and its replicas are
// replaced where possible. A strict server keeps its last replica, because it would accept no more writes.
func MayLeave(parse config.Parser, s *state.State, node string) string {
	if why := state.MayLeave(s, node); why != "" {
		return why
	}
	if o := CommandOn(s, node); o != nil {
		return DescribeCommand(s, o) + " is still running"
	}
	if state.HasUnfinishedMoveFrom(s, node) || s.AwaitsFilesFrom(node) {
		return "a service that has left it does not run on another node yet"
	}
	drained := WithNodes(s, func(n state.Node) state.Node { n.Draining = true; return n }, node)
	return cmp.Or(WhyReplicaIsNeeded(parse, drained, node), serving.WhyStay(drained, node))
}

// WhyReplicaIsNeeded returns why a server or mirror cannot yet do without a drained node, or "".
func WhyReplicaIsNeeded(parse config.Parser, s *state.State, node string) string {
	for system := range s.Systems.All() {
		for _, r := range DrainedReplicas(parse, s, system) {
			all := s.Replication.At(r.component)
			isLast := slices.Equal(all.Nodes(state.Sync), []string{node})
			isNeeded := s.PolicyOf(r.component).Strict && (isLast || len(all.Replicas) == 1)
			switch {
			case r.Node != node:
			case !r.Stays, isLast && s.Nodes.At(all.Primary).Down:
				return r.Message
			case isNeeded && state.IsMirror(r.component):
				return r.Message + ", and the mirror is strict, so it accepts no writes without a replica: add a node, or remove strict"
			case isNeeded:
				return r.Message + ", and the database server is strict, so it accepts no commits without a replica: add a node, or remove strict"
			}
		}
	}
	return ""
}

// CheckSwitchovers returns an error if a system has a primary on the node, and no other node could read that primary's data.
func CheckSwitchovers(parse config.Parser, s *state.State, system, node string) error {
	for component, all := range s.Replication.Prefix(system + "/") {
		x := deployedReplicaPlanner(parse, s, component)
		if all.Primary != node || x == nil {
			continue
		}
		others := slices.DeleteFunc(slices.Clone(x.nodes), func(id string) bool {
			n := s.Nodes.At(id)
			hasNoServer := x.excluded[id] != "" || len(types.Installations(n.Attributes)) == 0
			return id == node || !n.Takes() || hasNoServer && !x.server.IsMirror()
		})
		reads := func(id string) bool {
			return x.excluded[id] == "" && x.whyDataIncompatibleWithNode(x.server, majorVersions{x.major, x.major}, node, id) == ""
		}
		if len(others) > 0 && !slices.ContainsFunc(others, reads) {
			return fmt.Errorf("%s cannot leave %s (%s)", x.server.Name, s.NodeName(node), x.describeUnsuitableNodes())
		}
	}
	return nil
}
