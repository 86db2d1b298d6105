package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	// answerTimeout is how long a node on a LAN may take to answer a probe.
	answerTimeout = time.Second
	// probePause is the time between two probes of a node, if State does not change.
	probePause = 250 * time.Millisecond
	// failoverPatience is how long a command waits for a silent node to be marked down, and for its service to start elsewhere.
	failoverPatience = time.Minute
)

func (c *Client) answers(ctx context.Context, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout+c.Raft.Slack(node))
	defer cancel()
	return c.Mesh.Probe(ctx, node) == nil
}

// AwaitDeath returns when a node is marked down and does not answer, or when ctx ends. The mark alone proves nothing: a node that returns is
// reachable before it is marked up, and this node's State may be old.
func (c *Client) AwaitDeath(ctx context.Context, node string, p mesh.Proto) {
	isDown := func() bool { return c.State().Nodes.At(node).Down }
	isBack := func() bool { return !isDown() || c.answers(ctx, node) || !isDown() }
	var patience time.Duration
	if p == mesh.ProtoSession { // a slow machine is marked down too, and the command may be a migration
		patience = api.DeadNodePatience
	}
	for ; ctx.Err() == nil; wait.For(ctx, probePause) {
		wait.While(ctx, c.Raft.Watch, func() bool { return !isDown() })
		if !wait.Retry(ctx, patience, probePause, isBack) {
			return
		}
	}
}

// LiveInstance returns the instance that choose selects, once its node has answered. If that node has died, it waits for the failover and chooses again.
// So a command that must not run twice is sent only once, and not to a node whose death the cluster has yet to notice.
func (c *Client) LiveInstance(ctx context.Context, system, service string, choose func(*state.State) (state.Instance, error)) (state.Instance, error) {
	var lastSilence time.Time
	for began, hasWaited := time.Now(), false; ; hasWaited = true {
		s := c.State()
		pending := slices.DeleteFunc(state.PendingReplacements(s, SystemOf(system)), func(r state.Instance) bool { return r.Service != service || r.Phase == state.Failed })
		r, err := choose(s)
		mayChange := len(pending) > 0
		switch {
		case err != nil:
		case r.Node == c.Self || c.answers(ctx, r.Node):
			// A replacement that was starting already may never get healthy, and the command may be meant to find out why.
			mayChange = slices.ContainsFunc(pending, func(x state.Instance) bool { return x.Key == r.Key }) && (hasWaited || r.Phase != state.Starting)
			lastSilence = time.Time{}
		case s.Nodes.At(r.Node).Down:
			err = nodeOfInstanceError(s, r, "is down")
		default:
			err, lastSilence = nodeOfInstanceError(s, r, "does not answer"), time.Now()
		}
		mayChange = mayChange || time.Since(lastSilence) < answerTimeout    // the leader places the service just after it marks the node
		lacksQuorum := c.IsStale() && time.Since(began) > LeaderCallTimeout // then no node is marked down
		if !mayChange || lacksQuorum || time.Since(began) > failoverPatience || ctx.Err() != nil {
			return r, err
		}
		wait.For(ctx, probePause)
	}
}

func nodeOfInstanceError(s *state.State, r state.Instance, what string) error {
	return &api.Error{Code: api.CodeUnreachable, Where: r.Service, Message: fmt.Sprintf("%s is on node %s, which %s", r.Service, s.NodeName(r.Node), what), Hint: "See isonomia status."}
}
