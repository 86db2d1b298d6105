package wait

import (
	"context"
	"sync"
)

// Coalesced lets concurrent callers share one request, called a round. A caller that arrives during a round waits for
// the next one, so that its answer is never older than its call. The zero value is ready.
type Coalesced[T any] struct {
	mu      sync.Mutex
	running bool
	next    *round[T] // nil when no caller waits for the next round
}

type round[T any] struct {
	done   chan struct{}
	answer T
	err    error
}

// Join returns the result of a round that starts after this call. ask must have its own timeout.
func (rs *Coalesced[T]) Join(ctx context.Context, ask func() (T, error)) (answer T, err error) {
	rs.mu.Lock()
	if rs.next == nil {
		rs.next = &round[T]{done: make(chan struct{})}
	}
	mine := rs.next
	if !rs.running {
		rs.running = true
		go rs.run(ask)
	}
	rs.mu.Unlock()
	select {
	case <-mine.done:
		return mine.answer, mine.err
	case <-ctx.Done():
		return answer, ctx.Err()
	}
}

func (rs *Coalesced[T]) run(ask func() (T, error)) {
	for {
		rs.mu.Lock()
		now := rs.next
		rs.next = nil
		rs.running = now != nil
		rs.mu.Unlock()
		if now == nil {
			return
		}
		now.answer, now.err = ask()
		close(now.done)
	}
}
