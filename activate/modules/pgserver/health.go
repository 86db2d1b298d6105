package pgserver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// refusedSessionRetryDelay is the health check's pause after a refused session, because each refusal adds a line to the server's log.
const refusedSessionRetryDelay = time.Second

// Check implements activate.HealthChecker. It fails only if the server accepts no connection, or refuses every session for the whole timeout. A
// restart would not help a server that is at its connection limit, slow or locked, and would start a recovery over.
func (m *Module) Check(ctx context.Context, in activate.Instance) error {
	if h := in.Spec.Health; h != nil && len(h.Command) > 0 { // for a server that runs from an image, run the verify command of a restore drill
		return m.run.Check(ctx, in)
	}
	l, timeout := Layout(in.StateDir), pingTimeout
	if h := in.Spec.Health; h != nil && h.Timeout > 0 {
		timeout = h.Timeout
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no answer within %v", timeout))
	defer cancel()
	if err := pglocal.Greet(ctx, l.Sockets()); err != nil {
		return fmt.Errorf("connect to the PostgreSQL server: %w", err)
	}
	pid, status := l.postmasterStatus()
	refusal := l.checkSessionAccepted(ctx)
	if refusal == nil {
		return nil
	}
	for was := recoveryProgress(pid); ; {
		wait.For(ctx, refusedSessionRetryDelay)
		if now := recoveryProgress(pid); now != was && (status == "starting" || strings.Contains(was+now, ": startup")) {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("the PostgreSQL server has refused sessions for %v: %w", timeout, refusal)
		}
		if err := l.checkSessionAccepted(ctx); err == nil && ctx.Err() == nil {
			return nil
		}
	}
}

// checkSessionAccepted returns the error with which the server refuses a session. Overload and timeouts do not count: such a session is just waiting.
func (l Layout) checkSessionAccepted(ctx context.Context) error {
	err := l.Ping(ctx)
	if err == nil {
		if rows, _ := l.Ask(ctx, "SELECT "+lostDatabasesSQL); len(rows) > 0 && rows[0][0] != "" { // the query's error is ignored, because the next ping reports a server that does not answer
			return databaseFilesLostError(rows[0][0])
		}
	}
	if err == nil || ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || isOverloadError(err) {
		return nil
	}
	return err
}
