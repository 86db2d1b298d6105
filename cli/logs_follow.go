package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

const containersPollPause = 500 * time.Millisecond

// followLogs shows lines in the background. following ends if the stream breaks. end stops the stream, and shows the lines that were still on their way.
func (c *console) followLogs(ctx context.Context, query api.LogQuery, show func(api.LogLine) error) (following context.Context, end func() error) {
	query.Cursor, query.Gaps = cmp.Or(query.Cursor, &api.LogCursor{}), true
	following, cancel := context.WithCancelCause(ctx)
	var background sync.WaitGroup
	background.Go(func() { cancel(c.eachLogLine(following, query, show)) })
	return following, func() error {
		cancel(nil)
		background.Wait()
		query.Follow = false
		return c.eachLogLine(ctx, query, show)
	}
}

func sourceOf(line api.LogLine) logSource {
	return logSource{line.Service, line.Node, line.Stream, line.Index}
}

// showLogsWhileContainersRun follows the logs, if that is asked for, until none of the containers runs or will run.
func (c *console) showLogsWhileContainersRun(ctx context.Context, o logsOptions, status api.Status, services []string, show func(api.LogLine) error) error {
	if o.query.Follow = o.query.Follow && mayWriteMore(status, services, o.index); !o.query.Follow {
		return c.eachLogLine(ctx, o.query, show)
	}
	following, end := c.followLogs(ctx, o.query, show)
	for wait.For(following, containersPollPause); following.Err() == nil; wait.For(following, containersPollPause) {
		if status, err := c.connected.API.Status(following, o.query.System, false); err == nil && !mayWriteMore(status, services, o.index) {
			return end()
		}
	}
	err := end()
	if broken := context.Cause(following); !errors.Is(broken, context.Canceled) {
		err = broken
	}
	return endOfStream(ctx, err)
}

// mayWriteMore reports whether a container of the services runs or will run, or that is not known. number selects one of the replicas, unless it is 0.
func mayWriteMore(status api.Status, services []string, number int) bool {
	isUnknown := status.System == "" || status.Stale && status.Leader == ""
	return isUnknown || status.Outcome == api.OutcomeRunning || slices.ContainsFunc(containerRows(status, compose.Names{}, time.Time{}), func(row containerRow) bool {
		in := row.instance
		isAlive := in.Phase == api.PhaseActive || in.Phase == api.PhaseStarting || in.Phase == api.PhaseStopping
		isOver := client.HasExited(in) || in.StoppedBy != "" && !isAlive
		return !isOver && (len(services) == 0 || slices.Contains(services, in.Service)) && (number == 0 || row.number == number)
	})
}
