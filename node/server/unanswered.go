package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/relay"
)

// unansweredPatience is how long a node may take to say which shared ports it cannot answer.
const unansweredPatience = 500 * time.Millisecond

// notAnswering asks all live nodes which shared ports they cannot answer, and returns the reasons by reservation key
// and node name. Each node first opens the ports wanted at that log index; with 0 it replies at once. A node that
// does not reply in time is left out. No node is asked if the system has no shared or former port; the system "" stands for all.
func (n *Server) notAnswering(ctx context.Context, s *state.State, system string, index uint64) map[string]map[string]string {
	reasons, _ := n.askUnanswered(ctx, s, system, index, unansweredPatience)
	return reasons
}

// askUnanswered also returns the nodes that did not reply.
func (n *Server) askUnanswered(ctx context.Context, s *state.State, system string, index uint64, patience time.Duration) (map[string]map[string]string, map[string]bool) {
	out, unheard := map[string]map[string]string{}, map[string]bool{}
	inSystem := func(p plan.FormerPort) bool { return system == "" || p.System == system }
	if !relay.AnySharedPort(s, system) && !slices.ContainsFunc(plan.FormerPorts(s, ""), inSystem) {
		return out, unheard
	}
	var up []string
	for id, node := range s.Nodes.All() {
		if !node.Down && !node.Left {
			up = append(up, id)
		}
	}
	for _, a := range rpc.OnEach(ctx, callUnanswered.Within(patience), n.cluster.All, up, index, n.handleUnanswered) {
		if a.Err != nil {
			unheard[a.Node] = true
			n.cfg.Log.Debug("cannot ask another node about its shared ports", "node", a.Node, "err", a.Err)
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

// handleUnanswered is the other side of notAnswering.
func (n *Server) handleUnanswered(ctx context.Context, index uint64) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, unansweredPatience)
	defer cancel()
	return n.cfg.Relay.Unanswered(ctx, index), nil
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
