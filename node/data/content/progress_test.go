package content

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore/treetest"
)

var errCut = errors.New("the line is cut")

// metered counts what it reads, and fails while its line is cut.
type metered struct {
	net.Conn
	read *atomic.Int64
	cut  func() bool
}

func (m metered) Read(b []byte) (int, error) {
	if m.cut() {
		return 0, errCut
	}
	n, err := m.Conn.Read(b)
	m.read.Add(int64(n))
	return n, err
}

func TestFetchOfOneLargeFileResumesAfterACut(t *testing.T) {
	t.Parallel()
	const size, failedDials = 4 << 20, 4 // more than it takes to drop a source
	stores := newStores(t, stateOf("from", "to"))
	from, to, file := stores["from"], stores["to"], make([]byte, size)
	rand.Read(file)
	tree := treetest.Put(t, from.cfg.Objects, map[string]string{"large": string(file)})
	srv := httptest.NewServer(from.routes())
	defer srv.Close()
	var read, dials atomic.Int64
	var shown atomic.Pointer[[]api.Transfer]
	cut := func() bool { return read.Load() > size/2 && dials.Load() < failedDials }
	to.cfg.Peers = rpc.NewClient(func(ctx context.Context, _ string, _ mesh.Proto) (net.Conn, error) {
		if cut() {
			dials.Add(1)
			now, _ := to.TransfersTo(ctx, "to")
			shown.Store(&now)
			return nil, errCut
		}
		c, err := new(net.Dialer).DialContext(ctx, "tcp", srv.Listener.Addr().String())
		return metered{c, &read, cut}, err
	})
	defer to.cfg.Peers.Close()
	if err := to.Fetch(t.Context(), tree); err != nil || !to.has(t, tree) || read.Load() > size*5/4 {
		t.Fatalf("%v, after %d bytes", err, read.Load())
	}
	if got := *shown.Load(); len(got) != 1 || got[0].Total != size || got[0].Done < size/4 || got[0].Done > size*3/4 {
		t.Errorf("progress during the cut: %+v", got)
	}
	if left, _ := to.TransfersTo(t.Context(), "to"); len(left) > 0 {
		t.Errorf("afterwards: %+v", left)
	}
}
