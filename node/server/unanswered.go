package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/peer"
	"github.com/isonomia-mesh/isonomia/node/relay"
)

// notAnswering asks all live nodes which shared ports they cannot answer, and returns the reasons by reservation key
// and node name. A node that does not reply within half a second is left out.
func (n *Server) notAnswering(ctx context.Context, s *state.State) map[string]map[string]string {
	out := map[string]map[string]string{}
	if !relay.AnySharedPort(s) {
		return out
	}
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	var up []string
	for id, node := range s.Nodes.All() {
		if !node.Down && !node.Left {
			up = append(up, id)
		}
	}
	for _, a := range peer.Each(up, func(id string) (map[string]string, error) {
		if id == n.id.ID {
			return n.cfg.Relay.Unanswered(), nil
		}
		return peer.Ask[map[string]string](ctx, n.cfg.Peers, id, http.MethodGet, "/unanswered", nil)
	}) {
		if a.Err != nil {
			n.cfg.Log.Debug("asking for shared ports", "node", a.Node, "err", a.Err)
		}
		for key, why := range a.Value {
			if out[key] == nil {
				out[key] = map[string]string{}
			}
			out[key][s.NodeName(a.Node)] = why
		}
	}
	return out
}

// describeUnanswered returns a line for each shared port that a node does not answer, with the reason.
func describeUnanswered(s *state.State, system string, unanswered map[string]map[string]string) []string {
	var lines []string
	for key, nodes := range unanswered {
		r, ok := s.Reservations.Get(key)
		if !ok || r.System != system {
			continue
		}
		for node, why := range nodes {
			lines = append(lines, fmt.Sprintf("%s does not answer shared port %d (%s.%s): %s", node, r.Number, r.Service, r.Name, strings.TrimSpace(why)))
		}
	}
	slices.Sort(lines)
	return lines
}
