package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const jobPollInterval = 200 * time.Millisecond

// watchJobRun forwards a job's output until its run ends. The returned event has the run's outcome.
func (c *Client) watchJobRun(ctx context.Context, d *Deployment) (api.WatchEvent, error) {
	for again := c.newBackoff(nodeReconnectTimeout); ctx.Err() == nil; wait.For(ctx, jobPollInterval) {
		look := time.Now()
		status, err := c.API.Status(ctx, d.System, false)
		if err == nil && c.Progress.Output != nil {
			err = c.forwardJobOutput(ctx, d) // read after the status, so that a finished job's output is complete
		}
		if err != nil && !again.wait(ctx) && ctx.Err() == nil {
			return api.WatchEvent{}, amendError(err, "", "the job keeps running; see isonomia status on another node")
		}
		if err != nil || status.Generation < d.Generation {
			continue
		}
		again = c.newBackoff(nodeReconnectTimeout)
		if outcome, err := jobRunOutcome(status, d.Services[0], d.Generation); outcome != "" {
			return api.WatchEvent{Status: status, Outcome: outcome, Done: true}, err
		}
		wait.Rest(ctx, look) // poll less often if the job's log is long and slow to read
	}
	return api.WatchEvent{}, ctx.Err()
}

// jobRunOutcome returns the outcome of a job's run in the given generation, or "" while it is still running.
func jobRunOutcome(status api.Status, job string, generation uint64) (string, error) {
	i := slices.IndexFunc(status.Instances, func(in api.Instance) bool {
		return in.Service == job && in.Run != nil && in.Run.Generation == generation
	})
	if i < 0 {
		return api.OutcomeSuperseded, &api.Error{Code: api.CodeConflict, Where: job, Message: "the run of " + job + " was interrupted by another change", Hint: "see isonomia history"}
	}
	in := status.Instances[i]
	if in.Run.Outcome != api.RunFailed {
		return in.Run.Outcome, nil
	}
	return api.RunFailed, &ServiceError{Service: job, Node: in.Node, ExitCode: in.Run.ExitCode,
		Err: api.Error{Code: api.CodeFailed, Where: job, Message: fmt.Sprintf("job %s failed on %s: %s", job, in.Node, in.Run.Reason)}}
}

func (c *Client) forwardJobOutput(ctx context.Context, d *Deployment) error {
	d.output = cmp.Or(d.output, &api.LogCursor{})
	for line, err := range c.API.Logs(ctx, api.LogQuery{System: d.System, Service: d.Services[0], Tail: -1, Cursor: d.output}) {
		if err != nil {
			return err
		}
		if line.Stream != "keeper" {
			c.Progress.Output(line)
		}
	}
	return nil
}
