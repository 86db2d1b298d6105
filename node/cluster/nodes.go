package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// LeaderCallTimeout is long enough for an election and a commit.
const LeaderCallTimeout = 10 * time.Second

// ObservePatience is how long a person waits for a node to say what runs there.
const ObservePatience = 500 * time.Millisecond

// LatencyProbeTimeout is how long a request waits for the round trip to a node that gossip has not measured.
const LatencyProbeTimeout = time.Second

// maxQueryTimeoutExtension keeps a query of several rounds within the 15 s for which a client waits.
const maxQueryTimeoutExtension = 4 * time.Second

// QueryTimeout returns how long to wait for the answers of all live nodes. lan is the timeout that would be enough on a LAN.
func (c *Client) QueryTimeout(lan time.Duration) time.Duration {
	var live []string
	for id, node := range c.Raft.State().Nodes.Refs("") {
		if !node.Down && !node.Left {
			live = append(live, id)
		}
	}
	return lan + min(c.Raft.Slack(live...), maxQueryTimeoutExtension)
}

// ErrNodeIsDown is the answer of a node that was not asked because it is down.
const ErrNodeIsDown = rpc.ErrNodeIsDown

// skipReasonIfDown returns why to skip a node, or "". Unlike WhyUnresponsive it skips only nodes that are down, for work that may wait.
func (c *Client) skipReasonIfDown(id string) string {
	if c.State().Nodes.At(id).Down {
		return ErrNodeIsDown.Error()
	}
	return ""
}

// WhyUnresponsive returns why a node cannot be expected to answer promptly, or "".
func (c *Client) WhyUnresponsive(id string) string {
	node := c.State().Nodes.At(id)
	switch {
	case id == c.Self:
	case c.Raft.Leader() == "": // without a leader State is not updated when nodes fail or return, so use gossip
		if c.Mesh.Status(id) != mesh.StatusAlive {
			return rpc.Silent
		}
	case node.Down:
		return ErrNodeIsDown.Error()
	case node.Away > 0:
		return "the node's agent is temporarily stopped"
	}
	return ""
}

func IDsByName(s *state.State) (ids []string) {
	for id := range s.Nodes.All() {
		ids = append(ids, id)
	}
	slices.SortFunc(ids, func(a, b string) int { return strings.Compare(s.NodeName(a), s.NodeName(b)) })
	return ids
}

func MemberIDs(s *state.State) (ids []string) {
	for id, node := range s.Nodes.All() {
		if !node.Left && !node.Removed {
			ids = append(ids, id)
		}
	}
	return ids
}

func MemberNamed(s *state.State, name string) (state.Node, error) {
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

// MemberNow is MemberNamed on a State as new as the leader's.
func (c *Client) MemberNow(ctx context.Context, name string) (*state.State, state.Node, error) {
	s, err := c.Read(ctx)
	if err != nil {
		return nil, state.Node{}, err
	}
	node, err := MemberNamed(s, name)
	return s, node, err
}
