package splice

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestACrowdPassesASmallBacklog(t *testing.T) {
	t.Parallel()
	const backlog, crowd = 9, 50 // that of busybox httpd
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	testkit.Check(t, err)
	var server, clients sync.WaitGroup
	defer server.Wait()
	defer l.Close()
	raw, _ := l.SyscallConn() // it is open
	if controlErr := raw.Control(func(fd uintptr) { err = unix.Listen(int(fd), backlog) }); err != nil || controlErr != nil {
		t.Fatal(err, controlErr)
	}
	server.Go(func() {
		pace := time.NewTicker(5 * time.Millisecond) // as if it forked
		defer pace.Stop()
		for range pace.C {
			c, err := l.Accept()
			if err != nil {
				return
			}
			server.Go(func() { _, _ = io.Copy(c, c); c.Close() })
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for range crowd {
		clients.Go(func() {
			c, err := DialNear(ctx, func(ctx context.Context) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", l.Addr().String())
			})
			if err != nil {
				t.Error(err)
				return
			}
			defer c.Close()
			defer context.AfterFunc(ctx, func() { c.Close() })()
			_, headErr := io.WriteString(c, "head")
			_, bodyErr := io.WriteString(c, "body")
			_, readErr := io.ReadFull(c, make([]byte, len("headbody")))
			if err := errors.Join(headErr, bodyErr, readErr); err != nil {
				t.Error(err)
			}
		})
	}
	clients.Wait()
}
