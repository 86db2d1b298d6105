package pgserver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// checkAgain is the pause after a refused session, each of which is a line in the server's log.
const checkAgain = time.Second

// Check implements activate.HealthChecker. It fails only if the server takes no connection, or refuses every session, for the whole
// timeout. A restart would not help one that is full, slow or locked, and would begin a recovery anew.
func (m *Module) Check(ctx context.Context, in activate.Instance) error {
	if h := in.Spec.Health; h != nil && len(h.Command) > 0 { // a drill's verify, in an image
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
	pid, status := l.postmaster()
	refusal := l.refusal(ctx)
	if refusal == nil {
		return nil
	}
	for was := recoveryProgress(pid); ; {
		wait.For(ctx, checkAgain)
		if now := recoveryProgress(pid); now != was && (status == "starting" || strings.Contains(was+now, ": startup")) {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("the PostgreSQL server has refused sessions for %v: %w", timeout, refusal)
		}
		if err := l.refusal(ctx); err == nil && ctx.Err() == nil {
			return nil
		}
	}
}

// refusal returns why the server refuses a session, unless that is for its load. One that is not open in time waits for a lock
// or for its turn.
func (l Layout) refusal(ctx context.Context) error {
	err := l.Ping(ctx)
	if err == nil {
		if rows, _ := l.Ask(ctx, "SELECT "+lostDatabases); len(rows) > 0 && rows[0][0] != "" { // the next ping judges a failure
			return filesLost(rows[0][0])
		}
	}
	if err == nil || ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || isForLoad(err) {
		return nil
	}
	return err
}
