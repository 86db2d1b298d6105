package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	turnPollInterval    = 200 * time.Millisecond
	queueRequestTimeout = 2 * time.Second
)

// queuePlace is a change's place among the deployments that wait for their system.
type queuePlace struct {
	*Client
	request api.TurnRequest
	limit   time.Duration // for waited; 0 means none
	since   time.Time     // when it was first told to wait
	waited  time.Duration // in total
	shown   string
}

// awaitTurn waits until no other deployment comes first, and reports whether it had to wait.
func (q *queuePlace) awaitTurn(ctx context.Context) (hasWaited bool, err error) {
	began, before := time.Now(), q.waited
	for again := q.newBackoff(nodeReconnectTimeout); ctx.Err() == nil; wait.For(ctx, turnPollInterval) {
		if !q.since.IsZero() {
			q.request.Waited = time.Since(q.since)
		}
		turn, err := q.API.Turn(ctx, q.request)
		if hasWaited {
			q.waited = before + time.Since(began)
		}
		if hasWaited && isTransient(err) && again.wait(ctx) {
			continue
		}
		if err != nil || turn.WaitsFor == "" { // the leader decides in any case, so the requests that follow report an error that lasts
			return hasWaited, nil
		}
		hasWaited, again = true, q.newBackoff(nodeReconnectTimeout)
		if err := q.keepWaitingFor(words.OneLine(turn.WaitsFor)); err != nil {
			return true, err
		}
	}
	return hasWaited, ctx.Err()
}

func (q *queuePlace) keepWaitingFor(first string) error {
	if q.limit > 0 && q.waited >= q.limit {
		return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("nothing was changed: %s has not finished within %s", first, q.limit),
			Hint: "run the command again later, or with a longer --timeout; to cancel a running deployment: isonomia abort"}
	}
	if q.since.IsZero() {
		q.since = time.Now()
		q.showNote("Waiting for " + first + ". To cancel a running deployment instead: isonomia abort")
	} else if first != q.shown {
		q.showNote("Waiting for " + first + ".")
	}
	q.shown = first
	return nil
}

// Stamp marks the beginning of a command. With it, the cluster refuses a change that would undo the result of a command that began later. It is
// zero if the node cannot give one; the requests that follow report an error that lasts.
func (c *Client) Stamp(ctx context.Context) api.Stamp {
	stamp, _ := c.API.Stamp(ctx)
	return stamp
}

// reportUnchanged tells the leader of a request that has nothing to change. A commit that reverts another one must overtake it too.
func (q *queuePlace) reportUnchanged(ctx context.Context, req api.PlanRequest, plan api.Plan) error {
	if req.Stamp == (api.Stamp{}) || req.OneOff != nil {
		return nil
	}
	turn := q.request
	turn.Unchanged = &api.Unchanged{Stamp: req.Stamp, Base: plan.Base, Services: slices.Concat(req.Only, req.Services)}
	for again := q.newBackoff(lostReplyTimeout); ; {
		if _, err := q.API.Turn(ctx, turn); !isTransient(err) || !again.wait(ctx) {
			return err
		}
	}
}

// leave gives up the place. If that fails, the place expires.
func (q *queuePlace) leave(ctx context.Context) {
	if q.since.IsZero() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), queueRequestTimeout)
	defer cancel()
	q.request.Leave = true
	_, _ = q.API.Turn(ctx, q.request)
}
