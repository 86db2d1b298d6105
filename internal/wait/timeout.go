package wait

import (
	"context"
	"sync/atomic"
	"time"
)

// Timeout is the timeout of a request that is retried: twice the time of the last try. So a lost request is repeated soon, and
// a slow path still gets its answer. The zero Timeout has seen no try. It is safe for concurrent use.
type Timeout struct{ last atomic.Int64 }

// Begin returns the context of one try, with a timeout between least and most. The caller calls end once, when the try is over.
func (t *Timeout) Begin(ctx context.Context, least, most time.Duration) (_ context.Context, end func()) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, min(max(2*time.Duration(t.last.Load()), least), most))
	return ctx, func() {
		t.last.Store(int64(time.Since(began)))
		cancel()
	}
}
