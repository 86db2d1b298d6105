package api

import (
	"bytes"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func tcpPair(t *testing.T) (a, b *net.TCPConn) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	testkit.Check(t, err)
	defer l.Close()
	if a, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err == nil {
		b, err = l.AcceptTCP()
	}
	testkit.Check(t, err)
	t.Cleanup(func() { a.Close(); b.Close() })
	return a, b
}

// TestCarry: a client that has closed its half gets the whole answer, and can tell when the service or the session broke off.
func TestCarry(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"close", "reset", "lost session"} {
		client, local := tcpPair(t)
		remote, service := tcpPair(t)
		near, far := tcpPair(t)
		var all sync.WaitGroup
		all.Go(func() { Carry(t.Context(), local, near, FrameInput) })
		all.Go(func() { Carry(t.Context(), remote, far, FrameOutput) })
		all.Go(func() {
			text, _ := io.ReadAll(service)
			switch service.Write(text); end {
			case "reset":
				service.SetLinger(0)
			case "lost session":
				far.Close()
			}
			service.Close()
		})
		sent := bytes.Repeat([]byte("0123456789"), 100_000)
		client.Write(sent)
		client.CloseWrite()
		got, err := io.ReadAll(client)
		if (err == nil) != (end == "close") || err == nil && !bytes.Equal(got, sent) {
			t.Errorf("%s: %d bytes, %v", end, len(got), err)
		}
		all.Wait()
	}
}
