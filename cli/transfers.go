package cli

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/progress"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	transferPoll   = 2 * time.Second
	progressEvery  = 10 * time.Second // between two lines about transfers
	shownTransfers = 3                // in one line

	// resumePatience is how long a transfer that broke off is tried again, from its last progress.
	resumePatience = 2 * time.Minute
	// minProposalTimeout is the time that a proposal has, however short --timeout is.
	minProposalTimeout = time.Minute
)

// showProgress prints what describe returns, now and then, until stop is called. Quick work prints nothing. stop
// returns the last description.
func showProgress(ctx context.Context, show progress.Display, describe func(context.Context) string) (stop func() (last string)) {
	ctx, cancel := context.WithCancel(ctx)
	var poller sync.WaitGroup
	var last string
	poller.Go(func() {
		var shown time.Time
		for wait.For(ctx, transferPoll); ctx.Err() == nil; wait.For(ctx, transferPoll) {
			line := describe(ctx)
			if line == "" || line == last {
				continue
			}
			if last = line; time.Since(shown) >= progressEvery {
				show.Line("  " + line)
				shown = time.Now()
			}
		}
	})
	return func() string {
		cancel()
		poller.Wait()
		return last
	}
}

// showTransfers is showProgress for the transfers between nodes that a deployment waits for.
func showTransfers(ctx context.Context, show progress.Display, client *api.Client, system string) (stop func() (last string)) {
	return showProgress(ctx, show, func(ctx context.Context) string {
		all, _ := client.Transfers(ctx, system) // a node of an earlier release cannot tell
		return describeTransfers(all)
	})
}

func describeTransfers(all []api.Transfer) string {
	var parts []string
	for _, t := range all {
		if t.Total > 0 {
			parts = append(parts, oneLine(fmt.Sprintf("copying a %s to %s: %s of %s", t.Kind, t.Node, byteSize(t.Done), byteSize(t.Total))))
		}
	}
	if more := len(parts) - shownTransfers; more > 0 {
		parts = append(parts[:shownTransfers], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, "; ")
}
