package wait

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeoutFollowsTheLastTry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const s, never = time.Second, time.Hour
		var timeout Timeout
		for i, try := range []struct{ has, needs time.Duration }{
			{2 * s, never}, {4 * s, never}, {8 * s, never}, {10 * s, 3 * s}, {6 * s, 0}, {2 * s, 0},
		} {
			ctx, end := timeout.Begin(t.Context(), 2*s, 10*s)
			if deadline, _ := ctx.Deadline(); time.Until(deadline) != try.has {
				t.Errorf("try %d has %v, want %v", i, time.Until(deadline), try.has)
			}
			For(ctx, try.needs)
			end()
		}
	})
}
