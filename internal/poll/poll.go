// Package poll reports on slow work.
package poll

import (
	"context"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	lookEvery = 2 * time.Second
	// SayEvery is the time between two lines.
	SayEvery = 10 * time.Second
)

// Report says what describe returns, now and then, until stop is called. Quick work says nothing. stop
// returns the last description.
func Report(ctx context.Context, say func(line string), describe func(context.Context) string) (stop func() (last string)) {
	ctx, cancel := context.WithCancel(ctx)
	var poller sync.WaitGroup
	var last string
	poller.Go(func() {
		var shown time.Time
		for wait.For(ctx, lookEvery); ctx.Err() == nil; wait.For(ctx, lookEvery) {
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
