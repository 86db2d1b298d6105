package splice

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestResetThatAWriteHasSeenIsNoEnd(t *testing.T) {
	t.Parallel()
	peer, c := testkit.TCPPair(t)
	end := NewEnd(c)
	Reset(peer)
	for err := error(nil); err == nil; {
		_, err = io.WriteString(end, "x")
	}
	if _, err := io.ReadAll(end); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got %v", err)
	}
}

func TestDeathOfTheProcessResets(t *testing.T) {
	t.Parallel()
	peer, c := testkit.TCPPair(t)
	NewEnd(c)
	c.Close() // as the kernel does at an exit
	if _, err := io.ReadAll(peer); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got %v", err)
	}
}

// spliced gives the two outer ends of a splice, and says when it has ended.
func spliced(t *testing.T, ctx context.Context) (client, server *net.TCPConn, ended <-chan struct{}) {
	t.Helper()
	client, a := testkit.TCPPair(t)
	b, server := testkit.TCPPair(t)
	done := make(chan struct{})
	go func() { defer close(done); Join(ctx, a, b) }()
	return client, server, done
}

func TestSpliceLetsOneWayEnd(t *testing.T) {
	t.Parallel()
	client, server, ended := spliced(t, t.Context())
	io.WriteString(client, "question")
	client.CloseWrite()
	got, err := io.ReadAll(server)
	if err != nil || string(got) != "question" {
		t.Fatal(string(got), err)
	}
	want := bytes.Repeat([]byte("answer "), 100_000)
	go func() { server.Write(want); server.Close() }()
	if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, want) {
		t.Fatal(len(got), err)
	}
	<-ended
}

// A connection that breaks on one side must not look like an orderly end on the other.
func TestSpliceBreaksBothWays(t *testing.T) {
	t.Parallel()
	client, server, ended := spliced(t, t.Context())
	io.WriteString(client, "half a quest")
	if _, err := io.ReadFull(server, make([]byte, 12)); err != nil {
		t.Fatal(err)
	}
	client.SetLinger(0)
	client.Close()
	if _, err := io.ReadAll(server); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the server sees %v", err)
	}
	<-ended
	ctx, cancel := context.WithCancel(t.Context())
	client, server, ended = spliced(t, ctx)
	cancel()
	<-ended
	for _, c := range []net.Conn{client, server} {
		if _, err := io.ReadAll(c); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("got %v", err)
		}
	}
}
