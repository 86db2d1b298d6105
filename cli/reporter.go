package cli

import (
	"context"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/progress"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
	"github.com/isonomia-mesh/isonomia/node/client/poll"
)

const (
	progressInterval  = poll.SayEvery
	firstPollInterval = 100 * time.Millisecond
)

// newWorkflowClient returns a client.Client, which runs multi-step operations such as deployments through the given node.
func (c *console) newWorkflowClient(node *api.Client, callbacks client.Progress) *client.Client {
	return &client.Client{API: node, Progress: callbacks, CacheDir: pack.CacheDir(c.getenv), MaxRetryTime: c.impatience}
}

func (c *console) progressShowingOnlyNotes() client.Progress {
	return client.Progress{Note: func(text string) { c.sayf("%s", text) }}
}

func (c *console) uploadProgress(show progress.Display) client.Progress {
	var bar progress.Meter
	return client.Progress{
		Note:  show.Line,
		Build: func(service string, ev api.BuildEvent) { showBuildEvent(show, c.paint(), service, ev) },
		Task: func(task client.Task) {
			switch {
			case bar == nil:
				bar = show.Meter(task.Name)
			case task.Ended:
				bar.End()
				bar = nil
			default:
				bar.Set(task.Done, task.Total, "")
			}
		},
	}
}

func showBuildEvent(show progress.Display, p painter, service string, ev api.BuildEvent) {
	if ev.Log != "" {
		for line := range strings.SplitSeq(strings.TrimRight(ev.Log, "\n"), "\n") {
			show.Line(p.dim(service+" |") + " " + cleanText(line))
		}
	}
	if ev.Output != "" && !ev.Cached {
		show.Line("Built " + p.bold(service) + ".")
	}
}

// showProgress periodically prints the text from describe on a display, until stop is called. See poll.Report.
func showProgress(ctx context.Context, show progress.Display, describe func(context.Context) string) (stop func() (last string)) {
	return poll.Report(ctx, show.Line, describe)
}
