package remote_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

// link is the network between a client and an SFTP server.
type link struct {
	remotetest.Server
	delay      time.Duration // each way
	breakAfter atomic.Int64  // bytes until one connection breaks, if positive
	silently   atomic.Bool   // it then stays open
	refuse     atomic.Bool   // new connections
}

func newLink(t testing.TB, server remotetest.Server, delay time.Duration) *link {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	l := &link{Server: server, delay: delay}
	l.URL.Host = listener.Addr().String()
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			if l.refuse.Load() {
				near.Close()
			} else if far, err := net.Dial("tcp", server.URL.Host); err == nil {
				go l.carry(far, near)
				go l.carry(near, far)
			}
		}
	}()
	return l
}

func (l *link) carry(to, from net.Conn) {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue := make(chan packet, 1000)
	defer close(queue)
	go func() {
		defer to.Close()
		for p := range queue {
			time.Sleep(time.Until(p.due))
			to.Write(p.data)
		}
	}()
	buffer := make([]byte, 64<<10)
	for n, err := from.Read(buffer); err == nil; n, err = from.Read(buffer) {
		if left := l.breakAfter.Add(-int64(n)); left <= 0 && left > -int64(n) {
			if l.silently.Load() {
				io.Copy(io.Discard, from)
			}
			return
		}
		queue <- packet{bytes.Clone(buffer[:n]), time.Now().Add(l.delay)}
	}
}

func TestSFTPReconnects(t *testing.T) {
	t.Parallel()
	l := newLink(t, remotetest.SSHD(t), 0)
	s, data := l.Open(t, remote.Options{Timeout: 300 * time.Millisecond}), random(500_000)
	for _, silently := range []bool{false, true} {
		l.silently.Store(silently)
		l.breakAfter.Store(200_000)
		must(t, s.Put(t.Context(), "a", data))
		l.breakAfter.Store(200_000)
		wantObject(t, s, "a", data)
		l.breakAfter.Store(200)
		wantNames(t, s, "", "a")
		must(t, s.Delete(t.Context(), "a"))
	}
}

func TestSFTPServerAllowsOneConnection(t *testing.T) {
	t.Parallel()
	l := newLink(t, remotetest.SSHD(t), 0)
	s := l.Open(t, remote.Options{RetryFor: noRetry})
	l.refuse.Store(true)
	var group errgroup.Group
	for i := range 8 {
		group.Go(func() error { return s.Put(t.Context(), fmt.Sprint(i), random(100_000)) })
	}
	must(t, group.Wait())
	wantAllFail(t, openExisting(t, l.Server, remote.Options{RetryFor: noRetry}), remote.ErrUnavailable)
}

func TestSFTPKeys(t *testing.T) {
	t.Parallel()
	server, stranger := remotetest.SSHD(t), remotetest.NewKey(t)
	keys := server.Login.HostKeys
	for _, wrong := range [][]string{nil, {stranger.Fingerprint}} {
		server.Login.HostKeys = wrong
		wantError(t, errorOf(probe(t, server, 0)), remote.ErrUntrusted, keys[0])
	}
	server.Login.HostKeys = keys[1:] // not the kind that is asked for first
	server.Open(t, remote.Options{})
	server.Login.PrivateKey = stranger.Private
	wantError(t, errorOf(probe(t, server, 0)), remote.ErrLogin)
}

// BenchmarkSFTPDistant moves four packs at once over a round trip of 100 ms.
func BenchmarkSFTPDistant(b *testing.B) {
	const packs, size = 4, 16 << 20
	s, data := newLink(b, remotetest.SSHD(b), 50*time.Millisecond).Open(b, remote.Options{}), random(size)
	round := func(b *testing.B, do func(name string) error) {
		var group errgroup.Group
		for i := range packs {
			group.Go(func() error { return do(fmt.Sprint(i)) })
		}
		must(b, group.Wait())
	}
	put := func(name string) error { return s.Put(b.Context(), name, data) }
	get := func(name string) error { return errorOf(s.Get(b.Context(), name, 0, size)) }
	for range packs - 1 { // each round adds a connection
		round(b, put)
	}
	for name, do := range map[string]func(string) error{"put": put, "get": get} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(packs * size)
			for b.Loop() {
				round(b, do)
			}
		})
	}
}
