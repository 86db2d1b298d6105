package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// jobLook is the interval at which a running job is polled.
const jobLook = 200 * time.Millisecond

// watchRun passes on the output of a job until its run ends. The event's outcome is that of the run.
func (c *Client) watchRun(ctx context.Context, d *Deployment) (api.WatchEvent, error) {
	for again := c.newRetry(watchPatience); ctx.Err() == nil; wait.For(ctx, jobLook) {
		look := time.Now()
		status, err := c.API.Status(ctx, d.System, false)
		if err == nil && c.Progress.Output != nil {
			err = c.passOutput(ctx, d) // after the status, so that a finished job's output is complete
		}
		if err != nil && !again.wait(ctx) && ctx.Err() == nil {
			return api.WatchEvent{}, amended(err, "", "the job keeps running; see isonomia status on another node")
		}
		if err != nil || status.Generation < d.Generation {
			continue
		}
		again = c.newRetry(watchPatience)
		if outcome, err := runOutcome(status, d.Services[0], d.Generation); outcome != "" {
			return api.WatchEvent{Status: status, Outcome: outcome, Done: true}, err
		}
		wait.Rest(ctx, look) // poll less often if a long log makes it expensive
	}
	return api.WatchEvent{}, ctx.Err()
}

// runOutcome returns "" while the run goes on.
func runOutcome(status api.Status, job string, generation uint64) (string, error) {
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

// logPlaces records how much of a log was shown.
type logPlaces struct {
	since   time.Time // all earlier lines were shown
	streams map[string]logPlace
}

// logPlace is a time, and how many lines of a stream with that time were shown.
type logPlace struct {
	at    time.Time
	lines int
}

// streamLag is how far stdout and stderr may lag behind each other in a log.
const streamLag = 5 * time.Second

// endOfLog returns where a job's log ends, by the clock of the job's node.
func (c *Client) endOfLog(ctx context.Context, system, job string) (end time.Time) {
	for line, err := range c.API.Logs(ctx, api.LogQuery{System: system, Service: job, Tail: 1}) {
		if err == nil { // else earlier runs are shown, too
			end = line.At.Add(time.Nanosecond)
		}
	}
	return end
}

// passOutput passes on the lines of the job that were not shown yet.
func (c *Client) passOutput(ctx context.Context, d *Deployment) error {
	if d.output.streams == nil {
		d.output.streams = map[string]logPlace{"stdout": {}, "stderr": {}}
	}
	read := map[string]logPlace{}
	for line, err := range c.API.Logs(ctx, api.LogQuery{System: d.System, Service: d.Services[0], Tail: -1, Since: d.output.since}) {
		if err != nil {
			return err
		}
		place := read[line.Stream].next(line.At)
		read[line.Stream] = place
		if shown, wanted := d.output.streams[line.Stream]; !wanted || !place.after(shown) {
			continue
		}
		c.Progress.Output(line)
		if d.output.streams[line.Stream] = place; line.At.Sub(d.output.since) > streamLag {
			d.output.since = line.At.Add(-streamLag)
		}
	}
	return nil
}
