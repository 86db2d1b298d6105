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
	proxyPatience = 5 * time.Second // for an answer, and between an answer and the next question
	proxyMisses   = 4               // in a row; a paused machine costs one
)

// awaitHang returns true when the proxy at a control socket has stopped answering, and false when ctx ends.
func awaitHang(ctx context.Context, dir, control string, patience time.Duration) bool {
	for misses := 0; misses < proxyMisses && ctx.Err() == nil; {
		if misses == 0 {
			wait.For(ctx, patience)
		}
		// On a full disk a sound proxy has no socket.
		err := underDir(dir, control, func(path string) error { return askProxy(ctx, path, patience) })
		if misses++; !errors.Is(err, os.ErrDeadlineExceeded) {
			misses = 0
		}
	}
	return ctx.Err() == nil
}

// askProxy asks for the counts, because those need the proxy's locks.
func askProxy(ctx context.Context, path string, patience time.Duration) error {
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
