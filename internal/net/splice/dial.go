package splice

import (
	"context"
	"net"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// dialAttemptTimeout is shorter than the one second after which the kernel retransmits a SYN.
const dialAttemptTimeout = 500 * time.Millisecond

// DialNear connects to a server on this machine. While that server's listen backlog is full, it redials at random intervals.
//
// The kernel's own retransmission would resend the SYNs of a burst of clients at the same instant. A small backlog then answers with SYN cookies,
// drops connections that seem established, and resets them at their second write.
func DialNear(ctx context.Context, dial func(context.Context) (net.Conn, error)) (net.Conn, error) {
	for pauses := (wait.Backoff{First: 100 * time.Millisecond, Most: time.Second}); ; {
		end := time.Now().Add(dialAttemptTimeout)
		brief, cancel := context.WithDeadline(ctx, end)
		c, err := dial(brief)
		if cancel(); err == nil || time.Now().Before(end) {
			return c, err
		}
		if wait.For(ctx, pauses.Next()); ctx.Err() != nil {
			return nil, err
		}
	}
}
