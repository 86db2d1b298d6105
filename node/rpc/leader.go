package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

const leaderRetryPause = 50 * time.Millisecond

// errNotLeader tells the caller that this node is not the leader, and has not started the call.
var errNotLeader = &api.Error{Code: api.CodeNoQuorum, NotLeader: true, Message: "the leader has just changed"}

// Raft is the part of raftfsm.Node that finds the leader.
type Raft interface {
	IsLeader() bool
	WithLeader(ctx context.Context, f func(ctx context.Context, leader string) error) error
	Read(ctx context.Context) (*state.State, error)
	CommitTimeout(lan time.Duration) time.Duration
}

// OnLeader runs a call on the leader; if the local node leads, it calls here. Until Timeout it retries across leader changes, as far as the call may
// be repeated. A call without a Timeout is tried once, with no time limit.
func OnLeader[Q, A any](ctx context.Context, c Call[Q, A], cl Cluster, q Q, here Func[Q, A]) (A, error) {
	if c.Timeout == 0 {
		answer, _, err := tryCallOnLeader(ctx, c, cl, q, here)
		return answer, err
	}
	ctx, cancel := context.WithTimeout(ctx, cl.Raft.CommitTimeout(c.Timeout))
	defer cancel()
	for {
		answer, again, err := tryCallOnLeader(ctx, c, cl, q, here)
		if err == nil || !again {
			return answer, err
		}
		if errors.Is(err, context.DeadlineExceeded) {
			c.FirstTry *= 3 // wait longer next time: with the same timeout, a busy leader would start the call over and answer too late again
		}
		if wait.For(ctx, leaderRetryPause); ctx.Err() != nil {
			return answer, err
		}
	}
}

// tryCallOnLeader makes one attempt of OnLeader. again reports whether a retry is both safe and useful.
func tryCallOnLeader[Q, A any](ctx context.Context, c Call[Q, A], cl Cluster, q Q, here Func[Q, A]) (answer A, again bool, err error) {
	if onlyTry := !c.Idempotent || c.Timeout == 0; onlyTry {
		if _, err := cl.Raft.Read(ctx); err != nil { // Read waits out an election, so that the only attempt is not wasted on a dead leader
			return answer, true, err
		}
	}
	if cl.Raft.IsLeader() {
		answer, err = here(ctx, q)
		repeatable := c.Idempotent || errors.Is(err, keyring.ErrExposed)
		return answer, err != nil && repeatable && cl.AsError(err).Code == api.CodeNoQuorum, err
	}
	if Spec(c).wasForwarded(ctx) { // do not forward twice; the original sender finds the new leader
		return answer, false, errNotLeader
	}
	if c.FirstTry > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cl.Raft.CommitTimeout(c.FirstTry))
		defer cancel()
	}
	repeatable := true
	err = cl.Raft.WithLeader(ctx, func(ctx context.Context, leader string) (err error) {
		answer, repeatable, err = askOnce(ctx, c, cl.Peers, leader, q)
		return err
	})
	var refusal *api.Error
	switch {
	case err == nil, errors.Is(err, ErrNoRoute):
		return answer, false, err
	case errors.As(err, &refusal):
		repeatable = repeatable || refusal.NotLeader
		return answer, repeatable && refusal.Code == api.CodeNoQuorum, err
	case !repeatable:
		return answer, false, &api.Error{Code: api.CodeNoQuorum, Message: "the leader's answer was lost: " + err.Error(),
			Hint: "The leader may have carried out the request. Check that before you try again."}
	}
	return answer, true, err
}

// maxProposeAttempts is how often a change is attempted if it conflicts with the leader's change of the same record.
const maxProposeAttempts = 5

// ProposeWithRetry proposes the command that decide derives from the newest State, and retries on a conflict. A nil command does nothing.
func ProposeWithRetry(ctx context.Context, read func(context.Context) (*state.State, error), propose func(context.Context, state.Command) error,
	decide func(*state.State) (state.Command, error)) error {
	for try := 1; ; try++ {
		s, err := read(ctx)
		if err != nil {
			return err
		}
		c, err := decide(s)
		if err != nil || c == nil {
			return err
		}
		err = propose(ctx, c)
		if refused, ok := errors.AsType[*state.ResultError](err); !ok || refused.Result.Code != state.ErrStale || try == maxProposeAttempts {
			return err
		}
	}
}
