package raftfsm

import (
	"context"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// TestDistantNode has every request of a node take longer than the timeout of its first try, as from another continent.
func TestDistantNode(t *testing.T) {
	t.Parallel()
	const roundTrip = 350 * time.Millisecond
	c := grown(t, 3, func(cfg *Config) {
		forward, index := cfg.Forward, cfg.LeaderIndex
		cfg.Forward = func(ctx context.Context, to string, req []byte) ([]byte, error) {
			answer, err := forward(ctx, to, req)
			if wait.For(ctx, roundTrip); ctx.Err() != nil {
				return nil, ctx.Err()
			}
			return answer, err
		}
		cfg.LeaderIndex = func(ctx context.Context, to string) (uint64, error) {
			answer, err := index(ctx, to)
			if wait.For(ctx, roundTrip); ctx.Err() != nil {
				return 0, ctx.Err()
			}
			return answer, err
		}
	})
	distant := c.others(c.leader())
	c.propose(distant[0], set("key", "written"))
	s, err := distant[1].Read(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	if got := value(s, "key"); got != "written" {
		t.Errorf("read %q", got)
	}
}
