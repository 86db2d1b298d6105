// Package wait waits for a deadline, a channel or the end of a context, whichever comes first. It also times retried
// requests, and lets concurrent callers share one.
package wait

import (
	"context"
	"iter"
	"reflect"
	"time"
)

// For waits until d has passed, ctx ends, or one of the channels has something or is closed.
func For(ctx context.Context, d time.Duration, signals ...<-chan struct{}) {
	Until(ctx, time.Now().Add(d), signals...)
}

// Until is For with a deadline. The zero time means no deadline.
func Until(ctx context.Context, t time.Time, signals ...<-chan struct{}) {
	cases := []reflect.SelectCase{receive(ctx.Done())}
	if !t.IsZero() {
		left := time.Until(t)
		if left <= 0 { // Go's race detector crashes when two goroutines of a synctest bubble select on expired timers at once.
			return
		}
		timer := time.NewTimer(left)
		defer timer.Stop()
		cases = append(cases, receive(timer.C))
	}
	for _, c := range signals {
		cases = append(cases, receive(c))
	}
	reflect.Select(cases)
}

// Retry calls done, with a pause between two calls, until it reports true, patience has passed or ctx ends. It calls done at
// least once, and returns its last answer.
func Retry(ctx context.Context, patience, pause time.Duration, done func() bool) bool {
	for end := time.Now().Add(patience); !done(); For(ctx, pause) {
		if ctx.Err() != nil || time.Now().After(end) {
			return false
		}
	}
	return true
}

// After work, a loop rests restShare times as long as the work took, but at most maxRest. So it handles a burst of
// changes in one pass.
const (
	restShare = 10
	maxRest   = 100 * time.Millisecond
)

// Rest pauses a loop in proportion to the time since began. Any of the signals ends the pause early.
func Rest(ctx context.Context, began time.Time, signals ...<-chan struct{}) {
	For(ctx, min(restShare*time.Since(began), maxRest), signals...)
}

func receive[T any](c <-chan T) reflect.SelectCase {
	return reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(c)}
}

// Changes yields at once, and again after each signal from the channel that watch returns, until ctx ends. It watches
// before it first yields, so that no change is missed.
func Changes(ctx context.Context, watch func() (changed <-chan struct{}, stop func())) func(yield func() bool) {
	return func(yield func() bool) {
		changed, stop := watch()
		defer stop()
		for ctx.Err() == nil && yield() {
			Until(ctx, time.Time{}, changed)
		}
	}
}

// While waits until holds reports false or ctx ends. It asks again after each of the Changes.
func While(ctx context.Context, watch func() (changed <-chan struct{}, stop func()), holds func() bool) {
	Changes(ctx, watch)(holds)
}

// Ticks yields the time once in every period, until ctx ends. It drops the ticks that a slow loop misses.
func Ticks(ctx context.Context, period time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		ticker := time.NewTicker(period)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case now := <-ticker.C:
				if !yield(now) {
					return
				}
			}
		}
	}
}

// Wake signals on a buffered channel without blocking. A signal that still waits there stands for this one too.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Detach returns a context with the values of request that outlives it. It ends when stop is closed.
func Detach(request context.Context, stop <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(request))
	go func() {
		Until(ctx, time.Time{}, stop)
		cancel()
	}()
	return ctx, cancel
}
