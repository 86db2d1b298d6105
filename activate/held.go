package activate

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// Holds returns when the mirror (replicated disk) last blocked writes: now while it does, and long ago if it never did. It is nil without a mirror. A
// program makes no progress while writes are blocked, so its timeouts restart afterwards.
type Holds func() time.Time

// Since reports whether the mirror blocked writes at any time after t.
func (h Holds) Since(t time.Time) bool { return h != nil && !h().Before(t) }

// Left returns the remaining time of a timeout that restarted when the mirror last stopped blocking writes.
func (h Holds) Left(limit time.Duration) time.Duration {
	if h == nil {
		return 0
	}
	return max(0, limit-time.Since(h()))
}

// Within returns a context that is cancelled with cause once limit has passed both since began and since writes were last blocked.
func (h Holds) Within(ctx context.Context, began time.Time, limit time.Duration, cause error) (context.Context, context.CancelFunc) {
	if h == nil {
		return context.WithDeadlineCause(ctx, began.Add(limit), cause)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		defer cancel(cause)
		for wait.Until(ctx, began.Add(limit)); ctx.Err() == nil; {
			left := h.Left(limit)
			if left == 0 {
				return
			}
			wait.For(ctx, left)
		}
	}()
	return ctx, func() { cancel(nil) }
}
