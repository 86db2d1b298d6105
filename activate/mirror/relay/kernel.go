package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/localsock"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	localRetryInterval = 100 * time.Millisecond
	rootCgroup         = 1 // id of the control group of the kernel's threads
)

// drbdConnector makes the loopback connections to this node's DRBD, and checks that they really reach DRBD. Its methods wait without a timeout.
type drbdConnector struct {
	pair   Pair
	report func(error)
}

func (k drbdConnector) listen(ctx context.Context) (*net.TCPListener, error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false)
	for ; ctx.Err() == nil; wait.For(ctx, localRetryInterval) {
		door, err := config.Listen(ctx, "tcp4", k.pair.Relay.String())
		if err == nil {
			return door.(*net.TCPListener), nil
		}
		k.report(err)
	}
	return nil, ctx.Err()
}

// acceptDRBDConnection waits for one connection from DRBD, rejecting all others, and then closes the listener.
func (k drbdConnector) acceptDRBDConnection(ctx context.Context, door *net.TCPListener) (*net.TCPConn, error) {
	defer door.Close()
	defer context.AfterFunc(ctx, func() { door.Close() })()
	for {
		c, err := door.AcceptTCP()
		if err != nil {
			return nil, err
		}
		if err = k.checkSocketIsDRBD(c.RemoteAddr().(*net.TCPAddr).AddrPort(), k.pair.Relay, false); err == nil {
			return c, nil
		}
		c.Close()
		k.report(fmt.Errorf("the mirror's relay process rejected a connection to %s, because the client may not be DRBD: %w", k.pair.Relay, err))
	}
}

func (k drbdConnector) dial(ctx context.Context) (*net.TCPConn, error) {
	for ; ctx.Err() == nil; wait.For(ctx, localRetryInterval) {
		if !k.isDRBDListening() {
			continue
		}
		c, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp4", k.pair.Own.String())
		if err != nil {
			continue
		}
		if k.isDRBDListening() { // check again that the listener is DRBD, which keeps listening until it has read from this connection
			return c.(*net.TCPConn), nil
		}
		c.Close()
	}
	return nil, ctx.Err()
}

func (k drbdConnector) isDRBDListening() bool {
	err := k.checkSocketIsDRBD(k.pair.Own, netip.AddrPortFrom(netip.IPv4Unspecified(), 0), true)
	if err != nil && !errors.Is(err, localsock.ErrNotFound) {
		k.report(fmt.Errorf("the mirror's relay process does not connect to %s, because the listener there may not be DRBD: %w", k.pair.Own, err))
	}
	return err == nil
}

// checkSocketIsDRBD returns an error unless a socket belongs to the kernel. Root as owner is not enough, as root's daemons connect for others.
func (k drbdConnector) checkSocketIsDRBD(local, remote netip.AddrPort, listens bool) error {
	o, err := localsock.FindOnLoopback(localsock.TCP, local, remote)
	cgroup := uint32(o.Cgroup) // the upper 32 bits may hold a generation number
	switch {
	case err != nil:
		return fmt.Errorf("the owner of its socket cannot be checked with the kernel module tcp_diag: %w", err)
	case listens && !o.Listening || !listens && !o.Established || o.Inode == 0: // a closed socket appears to belong to root
		return errors.New("its socket was closed before the owner could be checked")
	case k.pair.Simulated && int(o.UID) == os.Geteuid():
	case o.UID != 0 || cgroup > rootCgroup:
		return fmt.Errorf("its socket belongs to user %d in control group %d, not to the kernel", o.UID, cgroup)
	}
	return nil
}
