package wait

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestUntil(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		wait func(ctx context.Context, empty, closed <-chan struct{})
		want time.Duration
	}{
		"time":          {func(ctx context.Context, empty, _ <-chan struct{}) { For(ctx, time.Second, nil, empty) }, time.Second},
		"past":          {func(ctx context.Context, _, _ <-chan struct{}) { Until(ctx, time.Now().Add(-time.Second)) }, 0},
		"third channel": {func(ctx context.Context, empty, closed <-chan struct{}) { For(ctx, time.Second, empty, nil, closed) }, 0},
		"context":       {func(ctx context.Context, empty, _ <-chan struct{}) { Until(ctx, time.Time{}, empty) }, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			closed := make(chan struct{})
			close(closed)
			began := time.Now()
			if test.wait(ctx, make(chan struct{}), closed); time.Since(began) != test.want {
				t.Errorf("%s: returned after %v, not %v", name, time.Since(began), test.want)
			}
		})
	}
}

func TestRetry(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		patience      time.Duration
		needed, calls int
	}{
		"at once":         {0, 1, 1},
		"in time":         {10 * time.Second, 3, 3},
		"out of patience": {2500 * time.Millisecond, 9, 4},
		"context":         {time.Hour, 99, 22},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 20500*time.Millisecond)
			defer cancel()
			calls := 0
			done := Retry(ctx, test.patience, time.Second, func() bool { calls++; return calls == test.needed })
			if calls != test.calls || done != (calls == test.needed) {
				t.Errorf("%s: %t after %d calls, want %d calls", name, done, calls, test.calls)
			}
		})
	}
}
