package pgserver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	replayPoll, maxReplayPoll = 2 * time.Millisecond, time.Second
	// streamPatience is how long a standby without a stream may still get the WAL that is awaited.
	streamPatience = time.Second
	// queryPatience is how long queries may delay a standby that prepares for a switchover. That will end them anyway.
	queryPatience = 3 * time.Second
)

// CheckpointAt implements engine.Member.
func (l Layout) CheckpointAt(ctx context.Context, position engine.Position) error {
	if err := l.awaitReplay(ctx, position, queryPatience); err != nil {
		return err
	}
	_, err := l.Ask(ctx, "CHECKPOINT")
	return err
}

// Shutdown returns where the checkpoint of a clean shutdown begins.
func (s Server) Shutdown(ctx context.Context) (engine.Position, error) {
	last, err := s.LastCheckpoint(ctx)
	if err == nil && !last.Shutdown {
		return 0, fmt.Errorf("the primary did not shut down within %v", s.In.Spec.StopGrace())
	}
	return last.Position, err
}

// AwaitShutdown implements engine.Member.
func (l Layout) AwaitShutdown(ctx context.Context, begins engine.Position) error {
	return l.awaitReplay(ctx, begins+1, 0)
}

// awaitReplay waits for a standby to reach a position. It replays only whole records, and only those that it has flushed.
// Queries may delay that only for the time of patience.
func (l Layout) awaitReplay(ctx context.Context, position engine.Position, patience time.Duration) error {
	for began := time.Now(); ; wait.For(ctx, min(replayPoll+time.Since(began)/10, maxReplayPoll)) {
		switch replay, err := l.Replay(ctx); {
		case err != nil || replay.Position >= position:
			return err
		case replay.Starved && !replay.Streaming && time.Since(began) > streamPatience:
			return errors.New("the standby lacks WAL")
		case time.Since(began) >= patience:
			_ = l.endQueries(ctx) // the next round tells whether the standby answers
		}
	}
}

// endQueries ends the sessions of a standby's clients.
func (l Layout) endQueries(ctx context.Context) error {
	_, err := l.Ask(ctx, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND (usename <> current_user OR client_addr IS NOT NULL)")
	return err
}
