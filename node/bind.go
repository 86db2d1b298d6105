package node

import (
	"context"
	"net"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// bindReminderInterval is how often a waiting agent repeats in its log what it waits for.
const bindReminderInterval = time.Minute

// awaitBindAddress waits until the machine has the address of --bind. The address of a VPN, or the name server that knows
// a name, may come long after the boot. This precedes a bootstrap or a join, which would record an address that never worked.
func (n *Node) awaitBindAddress(ctx context.Context) error {
	host := nonWildcardHost(n.cfg.Bind)
	if host == "" {
		return nil
	}
	for reminded := (time.Time{}); ; wait.For(ctx, addressCheckInterval) {
		socket, err := new(net.ListenConfig).ListenPacket(ctx, "udp", net.JoinHostPort(host, "0"))
		switch {
		case err == nil:
			return socket.Close()
		case ctx.Err() != nil:
			return ctx.Err()
		case time.Since(reminded) >= bindReminderInterval:
			reminded = time.Now()
			n.log.Warn("the agent waits until this machine has the address of --bind; if the address is wrong, correct it and restart the agent", "bind", n.cfg.Bind, "err", err)
		}
	}
}
