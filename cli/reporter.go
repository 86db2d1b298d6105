package cli

import (
	"context"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/pack"
	"github.com/isonomia-mesh/isonomia/cli/progress"
	"github.com/isonomia-mesh/isonomia/internal/poll"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
)

const (
	progressEvery = poll.SayEvery
	firstPause    = 100 * time.Millisecond // between two looks at something that is awaited
)

// flows returns the client that makes changes through a node.
func (c *console) flows(node *api.Client, callbacks client.Progress) *client.Client {
	return &client.Client{API: node, Progress: callbacks, CacheDir: pack.CacheDir(c.getenv), MaxRetryTime: c.impatience}
}

// saying returns callbacks for steps without a progress bar.
func (c *console) saying() client.Progress {
	return client.Progress{Note: func(text string) { c.sayf("%s", text) }}
}

// showing returns the callbacks of an upload.
func (c *console) showing(show progress.Display) client.Progress {
	var bar progress.Meter
	return client.Progress{
		Note:  show.Line,
		Build: func(service string, ev api.BuildEvent) { showBuild(show, c.paint(), service, ev) },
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

func showBuild(show progress.Display, p painter, service string, ev api.BuildEvent) {
	if ev.Log != "" {
		for line := range strings.SplitSeq(strings.TrimRight(ev.Log, "\n"), "\n") {
			show.Line(p.dim(service+" |") + " " + cleanText(line))
		}
	}
	if ev.Output != "" && !ev.Cached {
		show.Line("Built " + p.bold(service) + ".")
	}
}

// showProgress is poll.Report on a display.
func showProgress(ctx context.Context, show progress.Display, describe func(context.Context) string) (stop func() (last string)) {
	return poll.Report(ctx, show.Line, describe)
}
