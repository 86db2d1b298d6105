package process

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/net/gateway"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/activate/oci"
)

// DialContainer connects to a port of the container whose process 1 is pid, even if the port listens only on the container's loopback.
func DialContainer(ctx context.Context, pid int, port uint16) (c net.Conn, err error) {
	if _, ok := oci.BundleOf(pid); !ok {
		return nil, activate.ErrNotRunning
	}
	err = gateway.InProcess(pid, func() (first error) {
		for _, host := range []netip.Addr{gateway.OwnAddress(), netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()} {
			var err error
			if c, err = new(net.Dialer).DialContext(ctx, "tcp", netip.AddrPortFrom(host, port).String()); err == nil {
				return nil
			}
			first = cmp.Or(first, err)
		}
		return first
	})
	return c, err
}

// DialInstance connects to a TCP port of this node, even if that port admits only the cluster's services.
func DialInstance(ctx context.Context, address string) (net.Conn, error) {
	dialer := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) {
			_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_PRIORITY, routing.OwnTag) // the error is ignored, because an agent that may not set this priority does not restrict any ports either
		})
	}}
	return dialer.DialContext(ctx, "tcp", address)
}
