package pgserver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	minReplayPollInterval, maxReplayPollInterval = 2 * time.Millisecond, time.Second
	// missingReplicationTimeout is how long to wait for a standby that has no replication stream to receive the awaited WAL.
	missingReplicationTimeout = time.Second
	// maxReplayDelayByQueries is how long queries may delay a standby that prepares for a switchover. The switchover would end them anyway.
	maxReplayDelayByQueries = 3 * time.Second
)

// CheckpointAt implements engine.Member.
func (l Layout) CheckpointAt(ctx context.Context, position engine.Position) error {
	if err := l.awaitReplay(ctx, position, maxReplayDelayByQueries); err != nil {
		return err
	}
	_, err := l.Ask(ctx, "CHECKPOINT")
	return err
}

// Shutdown returns the WAL position of the checkpoint written by a clean shutdown. It fails if the server was not shut down cleanly.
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

// awaitReplay waits until the standby has replayed up to a position; it replays only complete, flushed records. After the given time, queries that
// could delay replay are terminated.
func (l Layout) awaitReplay(ctx context.Context, position engine.Position, patience time.Duration) error {
	for began := time.Now(); ; wait.For(ctx, min(minReplayPollInterval+time.Since(began)/10, maxReplayPollInterval)) {
		switch replay, err := l.Replay(ctx); {
		case err != nil || replay.Position >= position:
			return err
		case replay.Starved && !replay.Streaming && time.Since(began) > missingReplicationTimeout:
			return errors.New("the standby lacks WAL")
		case time.Since(began) >= patience:
			_ = l.terminateClientSessions(ctx) // ignore the error; the next iteration shows whether the standby still answers
		}
	}
}

func (l Layout) terminateClientSessions(ctx context.Context) error {
	_, err := l.Ask(ctx, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND (usename <> current_user OR client_addr IS NOT NULL)")
	return err
}
