package observe

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/net/relay"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// unansweredPatience is how long a node may take to say which shared ports it cannot answer.
const unansweredPatience = 500 * time.Millisecond

// NotAnswering asks all live nodes which shared ports they cannot answer, and returns the reasons by reservation key
// and node name. Each node first opens the ports wanted at that log index; with 0 it replies at once. A node that
// does not reply in time is left out. No node is asked if the system has no shared or former port; the system "" stands for all.
func (n *Observer) NotAnswering(ctx context.Context, s *state.State, system string, index uint64) map[string]map[string]string {
	reasons, _ := n.askUnanswered(ctx, s, system, index, unansweredPatience)
	return reasons
}

// askUnanswered also returns the nodes that did not reply.
func (n *Observer) askUnanswered(ctx context.Context, s *state.State, system string, index uint64, patience time.Duration) (map[string]map[string]string, map[string]bool) {
	out, unheard := map[string]map[string]string{}, map[string]bool{}
	inSystem := func(p diff.FormerPort) bool { return system == "" || p.System == system }
	if !relay.AnySharedPort(s, system) && !slices.ContainsFunc(diff.FormerPorts(s, ""), inSystem) {
		return out, unheard
	}
	var up []string
	for id, node := range s.Nodes.All() {
		if !node.Down && !node.Left {
			up = append(up, id)
		}
	}
	for _, a := range rpc.OnEach(ctx, callUnanswered.Within(patience), n.Cluster.All, up, index, n.handleUnanswered) {
		if a.Err != nil {
			unheard[a.Node] = true
			n.Log.Debug("cannot ask another node about its shared ports", "node", a.Node, "err", a.Err)
		}
		for key, why := range a.Value {
			if out[key] == nil {
				out[key] = map[string]string{}
			}
			out[key][s.NodeName(a.Node)] = why
		}
	}
	return out, unheard
}

// handleUnanswered is the other side of NotAnswering.
func (n *Observer) handleUnanswered(ctx context.Context, index uint64) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, unansweredPatience)
	defer cancel()
	return n.Relay.Unanswered(ctx, index), nil
}

// describeUnanswered returns a line for each shared port that a node does not answer, with the reason.
func describeUnanswered(s *state.State, system string, unanswered map[string]map[string]string) []string {
	var lines []string
	for key, nodes := range unanswered {
		r, ok := plan.RelayedPort(s, key)
		if !ok || r.System != system {
			continue
		}
		for node, why := range nodes {
			lines = append(lines, fmt.Sprintf("%s does not answer %s port %d (%s.%s), so clients cannot reach the service through that node: %s", node, r.Scope, r.Number, r.Service, r.Name, strings.TrimSpace(why)))
		}
	}
	slices.Sort(lines)
	return lines
}

// maxWays bounds the nodes that are asked by which way their addresses go.
const maxWays = 100

// Ways asks nodes how their addresses route connections, and returns the answers by node id and port. A node that does
// not answer in time is left out.
func (n *Observer) Ways(ctx context.Context, s *state.State) map[string]map[int]keeper.AddressStatus {
	var have []string
	for id, node := range s.Nodes.All() {
		if !node.Down && len(have) < maxWays && hasAddress(s, id) {
			have = append(have, id)
		}
	}
	out := map[string]map[int]keeper.AddressStatus{}
	for _, a := range rpc.OnEach(ctx, callAddresses, n.Cluster.All, have, rpc.None{}, n.ownAddresses) {
		if a.Err != nil {
			n.Log.Debug("cannot ask another node about the ports of its services", "node", a.Node, "err", a.Err)
		}
		out[a.Node] = map[int]keeper.AddressStatus{}
		for _, st := range a.Value {
			out[a.Node][st.Port] = st
		}
	}
	return out
}

func (n *Observer) ownAddresses(ctx context.Context, _ rpc.None) ([]keeper.AddressStatus, error) {
	return n.Agent.Addresses(ctx)
}

func hasAddress(s *state.State, node string) bool {
	for _, r := range s.Instances.Prefix(node + "/") {
		if r.Spec.Floating {
			return true
		}
	}
	return false
}
