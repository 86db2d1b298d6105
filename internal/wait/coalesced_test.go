package wait

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

// TestRoundsBeginAfterTheQuestion: no caller gets the answer of a round that began before its call, and waiting
// callers share one round.
func TestRoundsBeginAfterTheQuestion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var rs Coalesced[uint64]
		goOn := make(chan struct{})
		n := uint64(0)
		ask := func() (uint64, error) {
			n++
			<-goOn
			return n, nil
		}
		answers := make(chan uint64, 10)
		join := func() {
			i, err := rs.Join(context.Background(), ask)
			if err != nil {
				t.Error(err)
			}
			answers <- i
		}
		go join()
		synctest.Wait() // round 1 runs
		for range 5 {
			go join()
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if _, err := rs.Join(ctx, ask); !errors.Is(err, context.Canceled) {
			t.Errorf("cancelled: %v", err)
		}
		synctest.Wait() // the five wait for round 2
		for _, want := range []uint64{1, 2, 2, 2, 2, 2} {
			select {
			case goOn <- struct{}{}:
				synctest.Wait()
			default:
			}
			if got := <-answers; got != want {
				t.Errorf("round %d, want %d", got, want)
			}
		}
		if n != 2 {
			t.Errorf("%d rounds for six questions", n)
		}
	})
}
