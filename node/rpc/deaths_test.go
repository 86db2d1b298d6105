package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/mesh"
)

func TestCallsEndWithTheirNode(t *testing.T) {
	t.Parallel()
	const dies = 4 * time.Second
	for _, node := range []string{"does-not-connect", "does-not-read", "does-not-answer", "stops-halfway"} {
		synctest.Test(t, func(t *testing.T) {
			dial := Dialer(func(ctx context.Context, _ string, _ mesh.Proto) (net.Conn, error) {
				if node == "does-not-connect" {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				near, far := net.Pipe()
				go func() {
					if node == "stops-halfway" {
						_, _ = far.Read(make([]byte, 4096))
						_, _ = io.WriteString(far, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf")
					}
					if node != "does-not-read" {
						_, _ = io.Copy(io.Discard, far)
					}
				}()
				return near, nil
			})
			began := time.Now()
			peers := NewClient(dial.UntilDeath(func(ctx context.Context, _ string, _ mesh.Proto) { wait.Until(ctx, began.Add(dies)) }))
			defer peers.Close()
			_, err := Ask(t.Context(), Call[None, Text]{Pattern: "POST /x"}, peers, node, None{})
			if took := time.Since(began); !errors.Is(err, ErrNodeIsDown) || took != dies {
				t.Errorf("%s: after %v: %v", node, took, err)
			}
		})
	}
}
