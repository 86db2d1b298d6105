package client

import (
	"context"
	"fmt"
	"sync"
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

// claim takes a place even if nothing comes first, so that later deployments wait behind it.
func (q *queuePlace) claim(ctx context.Context) {
	if q.since.IsZero() {
		q.since = time.Now()
	}
	ctx, cancel := context.WithTimeout(ctx, queueRequestTimeout)
	defer cancel()
	q.request.Waited = max(time.Since(q.since), time.Millisecond)
	_, _ = q.API.Turn(ctx, q.request) // without a place, a deployment can only make the deletion fail
}

// hold keeps the place until release is called. A deployment that started between two deletions would find half of its data.
func (q *queuePlace) hold(ctx context.Context) (release func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var renewing sync.WaitGroup
	q.claim(ctx)
	renewing.Go(func() {
		for wait.For(ctx, turnPollInterval); ctx.Err() == nil; wait.For(ctx, turnPollInterval) {
			q.claim(context.WithoutCancel(ctx)) // a cancelled request could arrive after the one that leaves
		}
	})
	return sync.OnceFunc(func() {
		cancel()
		renewing.Wait()
		q.leave(ctx)
	})
}

// DeleteData deletes the data of undeployed services. Deployments of the system wait meanwhile.
func (c *Client) DeleteData(ctx context.Context, req api.GCRequest) (api.GC, error) {
	place := &queuePlace{Client: c, request: api.TurnRequest{System: req.System, Kind: api.KindUndeploy, Ticket: newProposalID()}}
	defer place.hold(ctx)()
	return c.API.GC(ctx, req)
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
