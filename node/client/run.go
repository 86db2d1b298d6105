package client

import (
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

type logCursor struct {
	since   time.Time // all log lines before this time were already forwarded
	streams map[string]api.LogPosition
}

// maxStdoutStderrLag is how far stdout and stderr may lag behind each other in a log.
const maxStdoutStderrLag = 5 * time.Second

// jobLogEndTime returns the time just after the last line of a job's log, by the clock of the job's node.
func (c *Client) jobLogEndTime(ctx context.Context, system, job string) (end time.Time) {
	for line, err := range c.API.Logs(ctx, api.LogQuery{System: system, Service: job, Tail: 1}) {
		if err == nil { // if the log cannot be read, the output of earlier runs is shown too
			end = line.At.Add(time.Nanosecond)
		}
	}
	return end
}

func (c *Client) forwardJobOutput(ctx context.Context, d *Deployment) error {
	if d.output.streams == nil {
		d.output.streams = map[string]api.LogPosition{"stdout": {}, "stderr": {}}
	}
	read := map[string]api.LogPosition{}
	for line, err := range c.API.Logs(ctx, api.LogQuery{System: d.System, Service: d.Services[0], Tail: -1, Since: d.output.since}) {
		if err != nil {
			return err
		}
		place := read[line.Stream].Next(line.At)
		read[line.Stream] = place
		if shown, wanted := d.output.streams[line.Stream]; !wanted || !place.IsAfter(shown) {
			continue
		}
		c.Progress.Output(line)
		if d.output.streams[line.Stream] = place; line.At.Sub(d.output.since) > maxStdoutStderrLag {
			d.output.since = line.At.Add(-maxStdoutStderrLag)
		}
	}
	return nil
}
