// Package wait waits for a time, a signal or the end of a context, whatever comes first.
package wait

import (
	"context"
	"reflect"
	"time"
)

// For waits until d has passed, ctx ends, or one of the channels has something or is closed.
func For(ctx context.Context, d time.Duration, signals ...<-chan struct{}) {
	Until(ctx, time.Now().Add(d), signals...)
}

// Until is For with a point in time. The zero time never comes.
func Until(ctx context.Context, t time.Time, signals ...<-chan struct{}) {
	cases := []reflect.SelectCase{receive(ctx.Done())}
	if !t.IsZero() {
		timer := time.NewTimer(time.Until(t))
		defer timer.Stop()
		cases = append(cases, receive(timer.C))
	}
	for _, c := range signals {
		cases = append(cases, receive(c))
	}
	reflect.Select(cases)
}

// A loop with much work after each change rests for restShare times as long as that work took, up to a bound that
// nobody notices. So many changes at once are handled together.
const (
	restShare = 10
	maxRest   = 100 * time.Millisecond
)

// Rest lets a loop rest after work that began at began. One of the signals ends the rest early.
func Rest(ctx context.Context, began time.Time, signals ...<-chan struct{}) {
	For(ctx, min(restShare*time.Since(began), maxRest), signals...)
}

func receive[T any](c <-chan T) reflect.SelectCase {
	return reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(c)}
}
