package agent

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// lagging is a replica whose State shows an entry only after a while.
type lagging struct {
	Replica
	by time.Duration
}

func (l lagging) Wait(ctx context.Context, index uint64) (*state.State, error) {
	select {
	case <-time.After(l.by):
		return &state.State{Index: index}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// A step that gave up waiting would leave its stopped instance to Next, which sees it as active and repairs it.
func TestClaimIsAwaitedHoweverLate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		awaitClaim(t.Context(), lagging{by: time.Hour}, 7)
		if took := time.Since(began); took != time.Hour {
			t.Errorf("the wait ended after %v, before State showed the claim", took)
		}
	})
}
