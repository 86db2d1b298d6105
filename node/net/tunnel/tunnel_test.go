package tunnel

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// brittle is a stream that breaks after so many bytes.
type brittle struct {
	io.Reader
	io.WriteCloser
}

// connect returns the outer sockets of a tunnel whose streams break after life bytes. The tunnel must end by itself.
func connect(t *testing.T, budget *Budget, life int64) (client, server *net.TCPConn, ended func()) {
	client, near := testkit.TCPPair(t)
	server, far := testkit.TCPPair(t)
	a, b := New(near, budget), New(far, budget)
	var work sync.WaitGroup
	var over atomic.Bool
	for _, end := range []*Tunnel{a, b} {
		work.Go(func() { end.Run(t.Context()); over.Store(true) })
	}
	work.Go(func() {
		for !over.Load() {
			x, y := net.Pipe()
			var other sync.WaitGroup
			other.Go(func() { a.Carry(brittle{io.LimitReader(x, life), x}) })
			b.Carry(y)
			other.Wait()
		}
		a.Abort()
		b.Abort()
	})
	t.Cleanup(work.Wait)
	return client, server, work.Wait
}

func TestEveryByteArrivesOverStreamsThatBreak(t *testing.T) {
	t.Parallel()
	var budget Budget
	client, server, ended := connect(t, &budget, 100_003)
	want := make([]byte, 5<<20)
	rand.Read(want)
	go func() { client.Write(want); client.CloseWrite() }()
	go func() { io.Copy(server, server); io.WriteString(server, "after the half-close"); server.Close() }()
	got, err := io.ReadAll(client)
	if err != nil || string(got) != string(want)+"after the half-close" {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
	if ended(); budget.used.Load() != 0 {
		t.Errorf("%d bytes of the budget were not returned", budget.used.Load())
	}
}

func TestResetFollowsTheLastWords(t *testing.T) {
	t.Parallel()
	client, server, ended := connect(t, new(Budget), 1<<40)
	io.WriteString(server, "half an answ")
	splice.Reset(server)
	if got, err := io.ReadAll(client); string(got) != "half an answ" || !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("%q, %v", got, err)
	}
	ended()
}

func TestStalledTunnelsLeaveRoom(t *testing.T) {
	t.Parallel()
	var budget Budget
	budget.used.Store(totalBufferBudgetBytes) // others have taken all
	stalled, source, _ := connect(t, &budget, 1<<40)
	download := make([]byte, 8<<20)
	go func() { source.Write(download); source.Close() }()
	if !wait.Retry(t.Context(), time.Minute, time.Millisecond, func() bool { return budget.used.Load() >= totalBufferBudgetBytes+minWindowBytes }) {
		t.Fatal("the download does not begin")
	}
	client, server, ended := connect(t, &budget, 1<<40)
	go func() { server.Write(download); server.Close() }()
	if n, err := io.Copy(io.Discard, client); err != nil || int(n) != len(download) {
		t.Fatalf("beside a stalled one: %d bytes, %v", n, err)
	}
	client.Close()
	ended()
	if held := budget.used.Load() - totalBufferBudgetBytes; held > 5*minWindowBytes {
		t.Errorf("the two ends of a stalled tunnel hold %d bytes", held)
	}
	if n, err := io.Copy(io.Discard, stalled); err != nil || int(n) != len(download) {
		t.Errorf("after the stall: %d bytes, %v", n, err)
	}
}

type discard struct{ io.Writer }

func (discard) Close() error { return nil }

func TestSenderBeyondEveryWindowIsCutOff(t *testing.T) {
	t.Parallel()
	socket, _ := net.Pipe()
	end := New(socket, new(Budget))
	flood := bytes.NewReader(bytes.Repeat(newFrame(frameKindData, 0, maxFrameDataBytes, make([]byte, maxFrameDataBytes)), maxQueueBytes/maxFrameDataBytes+10))
	if end.Carry(brittle{flood, discard{io.Discard}}); !end.ended || flood.Len() == 0 {
		t.Errorf("ended: %v, with %d bytes unread", end.ended, flood.Len())
	}
}

func FuzzFrames(f *testing.F) {
	for _, k := range []frameKind{frameKindData, frameKindClose, frameKindReset, frameKindAck, frameKindResume} {
		f.Add([]byte(append(newFrame(frameKindResume, 1, 0, nil), newFrame(k, 2, 1, []byte("x"))...)))
	}
	f.Fuzz(func(t *testing.T, frames []byte) {
		socket, _ := net.Pipe()
		var budget Budget
		end := New(socket, &budget)
		end.enqueueSegment(frameKindData, []byte("unsent"))
		end.Carry(brittle{bytes.NewReader(frames), discard{io.Discard}})
		end.Abort()
		if end.Run(t.Context()); budget.used.Load() != 0 {
			t.Errorf("%d bytes of the budget were not returned", budget.used.Load())
		}
	})
}
