package wait

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff gives the pauses between retries. They double from First to Most, which must be positive.
type Backoff struct {
	First, Most time.Duration

	last time.Duration
}

// Next returns the next pause. It varies by half either way, so that nodes that failed together do not retry together.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(2*b.last, b.First), b.Most)
	return b.last/2 + rand.N(b.last)
}

// Wait waits for the next pause, or until one of the signals. It returns the cause if ctx has ended.
func (b *Backoff) Wait(ctx context.Context, signals ...<-chan struct{}) error {
	For(ctx, b.Next(), signals...)
	return context.Cause(ctx)
}

// Reset makes the next pause start again from First.
func (b *Backoff) Reset() { b.last = 0 }
