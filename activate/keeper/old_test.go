package keeper

import (
	"encoding/json"
	"net"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestThisKeeperIsNotOld(t *testing.T) {
	inEachMode(t, func(b *bench) {
		old, err := b.Old(b.Context())
		testkit.Check(b, err)
		b.start(b.sh("done", "true"))
		b.exited("done")
		if busy, err := b.HasServices(b.Context()); old || busy || err != nil {
			b.Fatalf("old %v, services %v: %v", old, busy, err)
		}
		b.start(b.sh("runs", "exec sleep 1000"))
		if busy, err := b.HasServices(b.Context()); !busy {
			b.Errorf("a running program is overlooked: %v", err)
		}
	})
}

func TestKeeperThatLacksAnOperationIsOld(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var l net.Listener
	testkit.Check(t, underDir(dir, "keeper.sock", func(path string) (err error) {
		l, err = net.Listen("unix", path)
		return err
	}))
	l.(*net.UnixListener).SetUnlinkOnClose(false) // its path names a descriptor that is closed by now
	defer l.Close()
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go answerOnlyHello(c)
		}
	}()
	c, err := Connect(t.Context(), dir)
	testkit.Check(t, err)
	defer c.Close()
	if old, err := c.Old(t.Context()); !old || err != nil {
		t.Errorf("old %v: %v", old, err)
	}
}

func answerOnlyHello(c net.Conn) {
	defer c.Close()
	for body, err := readFrame(c); err == nil; body, err = readFrame(c) {
		var req request
		answer := reply{Error: toWire(ErrUnknownOp)}
		if json.Unmarshal(body, &req) == nil && req.Op == opHello {
			answer = reply{Version: minVersion, PID: 1, Boot: "old"}
		}
		_ = writeFrame(c, answer)
	}
}
