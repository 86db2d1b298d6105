package splice

import (
	"context"
	"net"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// knockFor is less than the second after which the kernel repeats a SYN.
const knockFor = 500 * time.Millisecond

// DialNear connects to a server on this machine, and calls dial again at random times while that server's backlog is full.
//
// The kernel would repeat the SYNs of all who were released together at one instant. A small backlog then answers with SYN cookies,
// loses connections that seem established, and resets them at their second write.
func DialNear(ctx context.Context, dial func(context.Context) (net.Conn, error)) (net.Conn, error) {
	for pauses := (wait.Backoff{First: 100 * time.Millisecond, Most: time.Second}); ; {
		end := time.Now().Add(knockFor)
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
