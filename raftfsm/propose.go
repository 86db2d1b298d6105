package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

const (
	shortestTry = 250 * time.Millisecond // timeout of one forwarded try, or of one request for a read index
	longestTry  = 2 * time.Second        // that timeout after tries that were slow
	retryPause  = 20 * time.Millisecond  // between tries, unless the role changes first
	retryMost   = 500 * time.Millisecond // that pause after many tries
	proposeTime = 30 * time.Second       // timeout if the caller's context has no deadline
	enqueueTime = time.Second            // to get into raft's queue
)

// errRefused means that a retry will not help.
var errRefused = errors.New("proposal refused")

// Propose writes commands into the log as one entry, through the leader, from any node. It returns one result for each
// command. A command that State refuses is no error here: see state.Result.Err.
//
// It tries until ctx ends, or for the CommitTimeout of 30 s if ctx has no deadline.
// One leader writes an entry once, however often it is
// tried. If leadership changes in between, the entry may be applied twice, so commands must be idempotent. Errors:
// ErrNoQuorum with the last reason when time is up; ErrTooLarge; *MustUpgradeError.
func (n *Node) Propose(ctx context.Context, cmds ...state.Command) ([]state.Result, error) {
	entry, err := codec.EncodeCommands(cmds)
	if err != nil {
		return nil, fmt.Errorf("propose: %w", err)
	}
	ctx, cancel := n.withDefaultDeadline(ctx)
	defer cancel()
	p := proposal{n: n, id: newRequestID(), entry: entry}
	var results []state.Result
	err = n.retry(ctx, func(ctx context.Context, r role) error {
		results, err = p.try(ctx, r)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("propose: %w", err)
	}
	return results, nil
}

func (n *Node) withDefaultDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, n.CommitTimeout(proposeTime))
}

// beginTry returns the context of one try of a request of so many bytes.
func (n *Node) beginTry(ctx context.Context, t *wait.Timeout, size int) (_ context.Context, end func()) {
	slack := n.Slack() * time.Duration(1+size/minProgressBytesPerTimeout)
	return t.Begin(ctx, shortestTry+slack, longestTry+slack)
}

// retry calls try with the present role until it succeeds. The context of a try ends when another leader is known.
func (n *Node) retry(ctx context.Context, try func(ctx context.Context, r role) error) error {
	pauses := wait.Backoff{First: retryPause, Most: retryMost}
	for {
		r, changed := n.roles.look()
		err := errNoLeader
		if r.Leader != "" {
			err = n.cut(ctx, r, func(ctx context.Context) error { return try(ctx, r) })
		}
		switch {
		case err == nil || final(err):
			return err
		case isClosed(n.closing):
			return ErrClosed
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			return fmt.Errorf("%w: %w (%w)", ErrNoQuorum, err, ctx.Err())
		case ctx.Err() != nil:
			return ctx.Err()
		}
		select {
		case <-changed:
			pauses.Reset()
		case <-time.After(pauses.Next()):
		case <-ctx.Done():
		case <-n.closing:
		}
	}
}

var errNoLeader = errors.New("no leader is known")

func final(err error) bool {
	must := (*codec.MustUpgradeError)(nil)
	return errors.Is(err, errRefused) || errors.Is(err, ErrClosed) || errors.As(err, &must)
}

// cut runs f with a context that ends as soon as a leader other than that of r is known, or the node is closed.
func (n *Node) cut(ctx context.Context, r role, f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	done := make(chan struct{})
	defer close(done)
	go func() {
		for {
			now, changed := n.roles.look()
			if now.Leader != r.Leader && now.Leader != "" {
				cancel(fmt.Errorf("%s leads now", now.Leader))
				return
			}
			select {
			case <-changed:
			case <-n.dead:
				cancel(ErrClosed)
				return
			case <-done:
				return
			}
		}
	}()
	return f(ctx)
}

// WithLeader calls f with the id of the present leader. The context of f ends as soon as another leader is known, so f
// does not wait for a dead one. WithLeader returns the error of f, or ErrNoQuorum if no leader is known.
func (n *Node) WithLeader(ctx context.Context, f func(ctx context.Context, leader string) error) error {
	r, _ := n.roles.look()
	if r.Leader == "" {
		return fmt.Errorf("%w: %w", ErrNoQuorum, errNoLeader)
	}
	return n.cut(ctx, r, func(ctx context.Context) error { return f(ctx, r.Leader) })
}

// proposal is an entry that is being proposed. Every retry sends the same bytes.
type proposal struct {
	n     *Node
	id    requestID
	entry []byte
}

func (p proposal) try(ctx context.Context, r role) ([]state.Result, error) {
	if r.Leading {
		return p.n.submit(ctx, p.id, p.entry)
	}
	ctx, end := p.n.beginTry(ctx, &p.n.timeouts.forward, len(p.entry))
	defer end()
	answer, err := p.n.cfg.Forward(ctx, r.Leader, encodeRequest(p.id, p.entry))
	if err != nil {
		p.n.follow.suspect()
		return nil, fmt.Errorf("forward to %s: %w", r.Leader, err)
	}
	rep, err := decodeReply(answer)
	if err != nil {
		return nil, err
	}
	return rep.outcome()
}

// HandleForward is the leader's side of Config.Forward; from is the sending node. A node that does not lead says so in
// the reply, and never forwards the request again. An error means that no reply could be made. If ctx ends, the
// proposal continues, and a retry gets its outcome.
func (n *Node) HandleForward(ctx context.Context, from string, request []byte) ([]byte, error) {
	id, entry, err := decodeRequest(request)
	if err != nil {
		return nil, err
	}
	entry, said, err := signed(entry, from, n.State(), n.cfg.Vet)
	if err != nil {
		return encodeReply(replyOf(nil, fmt.Errorf("%w: %w", errRefused, err)))
	}
	results, err := n.submit(ctx, id, entry)
	return encodeReply(replyOf(results[max(0, len(results)-said):], err))
}

// signed vets a forwarded entry and re-encodes it, so that the log holds only our own encoder's output. It adds the sender, and
// the leader's time to commands that need it. It also returns the number of commands that the sender proposed.
func signed(entry []byte, from string, s *state.State, vet func(*state.State, string, state.Command) error) ([]byte, int, error) {
	cmds, err := codec.DecodeCommands(entry)
	if err != nil {
		return nil, 0, err
	}
	said := len(cmds)
	for i, c := range cmds {
		if vet != nil {
			if err := vet(s, from, c); err != nil {
				return nil, 0, err
			}
		}
		cmds[i] = state.StampedBy(time.Now().UTC(), c)
	}
	if s.HasRoles() {
		cmds = append([]state.Command{state.From{Node: from}}, cmds...)
	}
	entry, err = codec.EncodeCommands(cmds)
	return entry, said, err
}

// submit writes an entry as the leader, unless an earlier try of the same request has done so.
func (n *Node) submit(ctx context.Context, id requestID, entry []byte) ([]state.Result, error) {
	select {
	case <-n.closing:
		return nil, &NotLeaderError{}
	default:
	}
	if r, _ := n.roles.look(); !r.Leading {
		return nil, &NotLeaderError{Leader: r.Leader}
	}
	c, mine, err := n.calls.join(id)
	if err != nil {
		return nil, err
	}
	if mine {
		go n.carryOut(id, raft.Log{Data: entry})
	}
	return c.wait(ctx)
}

// carryOut writes an entry and records the outcome in its call. It always returns: raft either answers or is shut down.
func (n *Node) carryOut(id requestID, l raft.Log) {
	results, err := n.write(l)
	n.calls.finish(id, results, err)
}

// ProposeLocal writes commands as the leader, and never forwards. The commands are valid in one term only: that of
// Lead's context, or else the present one. If another term begins first they are not applied, even if this node leads
// again. Errors: ErrNotLeader (not applied), ErrUncertain, ErrTooLarge.
func (n *Node) ProposeLocal(ctx context.Context, cmds ...state.Command) ([]state.Result, error) {
	entry, err := codec.EncodeCommands(cmds)
	if err != nil {
		return nil, fmt.Errorf("propose: %w", err)
	}
	r, _ := n.roles.look()
	term, ok := ctx.Value(termKey{}).(uint64)
	if !ok {
		term = r.Term
	}
	if !r.Leading || r.Term != term {
		return nil, &NotLeaderError{Leader: r.Leader}
	}
	id := newRequestID()
	c, _, err := n.calls.join(id)
	if err != nil {
		return nil, err
	}
	go n.carryOut(id, raft.Log{Data: entry, Extensions: stampTerm(term)})
	return c.wait(ctx)
}

// write puts an entry into the log and waits for its results. It ends when raft answers, or is shut down.
func (n *Node) write(l raft.Log) ([]state.Result, error) {
	f, err := await(context.Background(), n, func() raft.ApplyFuture { return n.raft.ApplyLog(l, enqueueTime) })
	if err != nil {
		return nil, n.writeError(err)
	}
	switch answer := f.Response().(type) {
	case []state.Result:
		return answer, nil
	case error:
		if errors.Is(answer, errOtherTerm) {
			return nil, &NotLeaderError{}
		}
	}
	return nil, ErrUncertain // the entry is in the log, but this node cannot apply it
}

// writeError returns ErrUncertain unless the entry was certainly not written.
func (n *Node) writeError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		r, _ := n.roles.look()
		if r.Leading { // a transfer of leadership is in progress
			n.transfers.refused(time.Now())
			r.Leader = ""
		}
		return &NotLeaderError{Leader: r.Leader}
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return errBusy
	case errors.Is(err, ErrClosed), errors.Is(err, raft.ErrRaftShutdown), errors.Is(err, raft.ErrLeadershipLost):
		return ErrUncertain
	}
	n.log.Warn("could not write an entry to the raft log", "error", err)
	return ErrUncertain
}
