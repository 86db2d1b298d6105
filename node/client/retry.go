package client

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// How long the client retries in different situations.
const (
	// lostReplyTimeout is how long to resend a proposal whose reply was lost. It is longer than a leader election or an agent restart.
	lostReplyTimeout = 20 * time.Second
	// nodeReconnectTimeout is how long to wait for an unreachable node to come back.
	nodeReconnectTimeout = 30 * time.Second
	// resumeTransferTimeout is how long to retry an interrupted transfer, counted from its last progress.
	resumeTransferTimeout = 2 * time.Minute
	// instanceHealthyTimeout is how long to wait for an instance to be reported healthy, since a newly started agent has not checked it yet.
	instanceHealthyTimeout = 5 * time.Second
)

func isTransient(err error) bool {
	code := api.CodeOf(err)
	return code == api.CodeUnreachable || code == api.CodeNoQuorum
}

// backoff is a wait.Backoff that gives up at a deadline.
type backoff struct {
	until  time.Time
	pauses wait.Backoff
}

const (
	firstRetryDelay = 100 * time.Millisecond
	maxRetryDelay   = 2 * time.Second
)

func (c *Client) newBackoff(patience time.Duration) *backoff {
	if c.MaxRetryTime > 0 {
		patience = min(patience, c.MaxRetryTime)
	}
	return &backoff{until: time.Now().Add(patience), pauses: wait.Backoff{First: firstRetryDelay, Most: maxRetryDelay}}
}

// wait sleeps before the next attempt. It returns false if the deadline has passed or ctx has ended.
func (r *backoff) wait(ctx context.Context) bool {
	return !time.Now().After(r.until) && r.pauses.Wait(ctx) == nil
}
