package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const localRetry = 100 * time.Millisecond

// kernel makes the connections to this node's DRBD, and to nobody else. Its methods wait for DRBD as long as it takes.
type kernel struct {
	pair   Pair
	report func(error)
}

func (k kernel) listen(ctx context.Context) (*net.TCPListener, error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false)
	for ; ctx.Err() == nil; wait.For(ctx, localRetry) {
		door, err := config.Listen(ctx, "tcp4", k.pair.Relay.String())
		if err == nil {
			return door.(*net.TCPListener), nil
		}
		k.report(err)
	}
	return nil, ctx.Err()
}

// acceptOne closes door.
func (k kernel) acceptOne(ctx context.Context, door *net.TCPListener) (*net.TCPConn, error) {
	defer door.Close()
	defer context.AfterFunc(ctx, func() { door.Close() })()
	for {
		c, err := door.AcceptTCP()
		if err != nil {
			return nil, err
		}
		if err = k.check(c.RemoteAddr().(*net.TCPAddr).AddrPort(), k.pair.Relay, unix.BPF_TCP_ESTABLISHED); err == nil {
			return c, nil
		}
		c.Close()
		k.report(fmt.Errorf("the mirror's relay process rejected a connection to %s, because the client may not be DRBD: %w", k.pair.Relay, err))
	}
}

func (k kernel) dial(ctx context.Context) (*net.TCPConn, error) {
	for ; ctx.Err() == nil; wait.For(ctx, localRetry) {
		if !k.listens() {
			continue
		}
		c, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp4", k.pair.Own.String())
		if err != nil {
			continue
		}
		if k.listens() { // it does until it has read from this connection
			return c.(*net.TCPConn), nil
		}
		c.Close()
	}
	return nil, ctx.Err()
}

func (k kernel) listens() bool {
	err := k.check(k.pair.Own, netip.AddrPortFrom(netip.IPv4Unspecified(), 0), unix.BPF_TCP_LISTEN)
	if err != nil && !errors.Is(err, unix.ENOENT) {
		k.report(fmt.Errorf("the mirror's relay process does not connect to %s, because the listener there may not be DRBD: %w", k.pair.Own, err))
	}
	return err == nil
}

// check returns an error unless a socket is DRBD's. It is not enough that root owns it: keeper and agent connect for others.
func (k kernel) check(local, remote netip.AddrPort, state uint8) error {
	switch o, err := ownerOf(local, remote); {
	case err != nil:
		return fmt.Errorf("the owner of its socket cannot be checked with the kernel module tcp_diag: %w", err)
	case o.state != state || o.inode == 0: // a closed socket seems to be root's
		return errors.New("its socket was closed before the owner could be checked")
	case k.pair.Simulated && int(o.uid) == os.Geteuid():
	case o.uid != 0 || o.cgroup > rootCgroup:
		return fmt.Errorf("its socket belongs to user %d in control group %d, not to the kernel", o.uid, o.cgroup)
	}
	return nil
}
