package activate

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestDeadlineBeginsAnewAfterAHold(t *testing.T) {
	for _, heldFor := range []time.Duration{-time.Hour, time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			holds := Holds(func() time.Time { return began.Add(min(time.Since(began), heldFor)) })
			ctx, cancel := holds.Within(t.Context(), began, time.Minute, io.EOF)
			defer cancel()
			<-ctx.Done()
			if took := time.Since(began); took != max(heldFor, 0)+time.Minute || context.Cause(ctx) != io.EOF {
				t.Errorf("held for %v: ended after %v with %v", heldFor, took, context.Cause(ctx))
			}
		})
	}
}
