package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/keyring"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

const leaderPause = 50 * time.Millisecond

// notLeaderText stands for api.Error.NotLeader in releases before State version 17. They send it, and look for it.
const notLeaderText = "the leader has just changed"

// errNotLeader says that a call was not begun.
var errNotLeader = &api.Error{Code: api.CodeNoQuorum, NotLeader: true, Message: notLeaderText}

// isNotLeader recognises the errNotLeader of any release.
func isNotLeader(refusal *api.Error) bool {
	return refusal.NotLeader || refusal.Message == notLeaderText
}

// Raft finds the leader: see raftfsm.Node.
type Raft interface {
	IsLeader() bool
	WithLeader(ctx context.Context, f func(ctx context.Context, leader string) error) error
	Read(ctx context.Context) (*state.State, error)
	CommitTimeout(lan time.Duration) time.Duration
}

// OnLeader has the leader answer the call; here does so if this node leads. Until Timeout it follows changes of the
// leader, as far as the call may be repeated. A call without a Timeout is tried once, for as long as it takes.
func OnLeader[Q, A any](ctx context.Context, c Call[Q, A], cl Cluster, q Q, here Func[Q, A]) (A, error) {
	if c.Timeout == 0 {
		answer, _, err := tryLeader(ctx, c, cl, q, here)
		return answer, err
	}
	ctx, cancel := context.WithTimeout(ctx, cl.Raft.CommitTimeout(c.Timeout))
	defer cancel()
	for {
		answer, again, err := tryLeader(ctx, c, cl, q, here)
		if err == nil || !again {
			return answer, err
		}
		if errors.Is(err, context.DeadlineExceeded) {
			c.FirstTry *= 3 // a busy leader would begin anew, and be too late again
		}
		if wait.For(ctx, leaderPause); ctx.Err() != nil {
			return answer, err
		}
	}
}

// tryLeader also reports whether another try after an error is both safe and of use.
func tryLeader[Q, A any](ctx context.Context, c Call[Q, A], cl Cluster, q Q, here Func[Q, A]) (answer A, again bool, err error) {
	if onlyTry := !c.Idempotent || c.Timeout == 0; onlyTry {
		if _, err := cl.Raft.Read(ctx); err != nil { // waits for an election, so that the try is not spent on a dead leader
			return answer, true, err
		}
	}
	if cl.Raft.IsLeader() {
		answer, err = here(ctx, q)
		repeatable := c.Idempotent || errors.Is(err, keyring.ErrExposed)
		return answer, err != nil && repeatable && cl.AsError(err).Code == api.CodeNoQuorum, err
	}
	if Spec(c).wasForwarded(ctx) { // its sender looks for the leader
		return answer, false, errNotLeader
	}
	if c.FirstTry > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cl.Raft.CommitTimeout(c.FirstTry))
		defer cancel()
	}
	repeatable := true
	err = cl.Raft.WithLeader(ctx, func(ctx context.Context, leader string) (err error) {
		answer, repeatable, err = try(ctx, c, cl.Peers, leader, q)
		return err
	})
	var refusal *api.Error
	switch {
	case err == nil, errors.Is(err, peer.ErrNoRoute):
		return answer, false, err
	case errors.As(err, &refusal):
		repeatable = repeatable || isNotLeader(refusal)
		return answer, repeatable && refusal.Code == api.CodeNoQuorum, err
	case !repeatable:
		return answer, false, &api.Error{Code: api.CodeNoQuorum, Message: "the leader's answer was lost: " + err.Error(),
			Hint: "The leader may have carried out the request. Check that before you try again."}
	}
	return answer, true, err
}
