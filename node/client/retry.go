package client

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// How long things are tried again.
const (
	// replyPatience is for a proposal whose reply was lost. It exceeds a failover and an agent restart.
	replyPatience = 20 * time.Second
	// watchPatience is for a node to come back.
	watchPatience = 30 * time.Second
	// resumePatience is for a transfer that broke off, from its last progress.
	resumePatience = 2 * time.Minute
	// alivePatience is for an instance to look healthy: an agent that has just started has not checked it yet.
	alivePatience = 5 * time.Second
)

// isTransient reports whether an error may pass with an election or a restart.
func isTransient(err error) bool {
	code := api.CodeOf(err)
	return code == api.CodeUnreachable || code == api.CodeNoQuorum
}

// retry is an exponential backoff with a deadline.
type retry struct {
	until time.Time
	pause time.Duration
}

const (
	firstPause = 100 * time.Millisecond
	lastPause  = 2 * time.Second
)

func (c *Client) newRetry(patience time.Duration) *retry {
	if c.MaxRetryTime > 0 {
		patience = min(patience, c.MaxRetryTime)
	}
	return &retry{until: time.Now().Add(patience), pause: firstPause}
}

// wait pauses before the next attempt, and reports whether to make one.
func (r *retry) wait(ctx context.Context) bool {
	if time.Now().After(r.until) {
		return false
	}
	timer := time.NewTimer(r.pause)
	defer timer.Stop()
	r.pause = min(2*r.pause, lastPause)
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}
