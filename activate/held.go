package activate

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// Holds returns when a mirror last held writes: now while it does, and long ago if it never did. It is nil without a mirror.
// A program makes no progress during a hold, so its deadlines begin anew afterwards.
type Holds func() time.Time

// Since reports whether writes were held at some time after t.
func (h Holds) Since(t time.Time) bool { return h != nil && !h().Before(t) }

// Left returns what is left of a limit that began with the end of the last hold.
func (h Holds) Left(limit time.Duration) time.Duration {
	if h == nil {
		return 0
	}
	return max(0, limit-time.Since(h()))
}

// Within returns a context that ends with cause when the limit has passed since began, and since the last hold.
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
