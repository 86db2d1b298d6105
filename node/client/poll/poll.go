// Package poll prints progress lines for slow work.
package poll

import (
	"context"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	pollInterval = 2 * time.Second
	// SayEvery is the interval between two progress lines.
	SayEvery = 10 * time.Second
)

// Report periodically passes the result of describe to say, until stop is called. Quick work prints nothing. stop returns the last description.
func Report(ctx context.Context, say func(line string), describe func(context.Context) string) (stop func() (last string)) {
	ctx, cancel := context.WithCancel(ctx)
	var poller sync.WaitGroup
	var last string
	poller.Go(func() {
		var shown time.Time
		for wait.For(ctx, pollInterval); ctx.Err() == nil; wait.For(ctx, pollInterval) {
			line := describe(ctx)
			if line == "" || line == last {
				continue
			}
			if last = line; time.Since(shown) >= SayEvery {
				say("  " + line)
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
