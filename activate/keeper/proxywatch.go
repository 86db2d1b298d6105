package keeper

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	proxyProbeTimeout    = 5 * time.Second // timeout of a liveness probe, and the interval between probes
	maxFailedProxyProbes = 4               // consecutive failed probes before a kill; a paused machine causes one
)

// awaitProxyHang returns true when the proxy at a control socket has stopped answering, and false when ctx ends.
func awaitProxyHang(ctx context.Context, dir, control string, patience time.Duration) bool {
	for misses := 0; misses < maxFailedProxyProbes && ctx.Err() == nil; {
		if misses == 0 {
			wait.For(ctx, patience)
		}
		// Only a timeout counts, because on a full disk a healthy proxy has no control socket.
		err := underDir(dir, control, func(path string) error { return probeProxy(ctx, path, patience) })
		if misses++; !errors.Is(err, os.ErrDeadlineExceeded) {
			misses = 0
		}
	}
	return ctx.Err() == nil
}

// probeProxy requests the proxy's statistics, because computing them takes the proxy's locks and so reveals a deadlock.
func probeProxy(ctx context.Context, path string, patience time.Duration) error {
	c, err := new(net.Dialer).DialContext(ctx, "unix", path)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(patience))
	if _, err = io.WriteString(c, "HEAD /stats HTTP/1.0\r\n\r\n"); err == nil {
		_, err = c.Read(make([]byte, 1))
	}
	return err
}
