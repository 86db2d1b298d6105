package ingress

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// mirror is a routing.Mirrors.
type mirror struct {
	exists, held           atomic.Bool
	syncs, failing, checks atomic.Int32 // failing is the number of the sync that fails
	last                   atomic.Pointer[routing.Write]
}

func (m *mirror) Mirror(system string) (string, bool) {
	return "a", system == "shop" && m.exists.Load()
}

func (m *mirror) AwaitSync(_ context.Context, w routing.Write) error {
	if m.last.Store(&w); m.syncs.Add(1) == m.failing.Load() {
		return errors.New("the disk has failed")
	}
	return nil
}

func (m *mirror) LastHeld(context.Context, string) time.Time {
	if m.checks.Add(1); m.held.Load() {
		return time.Now()
	}
	return time.Time{}
}

func TestNoAnswerIsCompleteWithoutItsSync(t *testing.T) {
	sized := func(n int) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", strconv.Itoa(n))
			says(strings.Repeat("x", n))(w, r)
		}
	}
	shapes := []struct {
		handler     http.HandlerFunc
		size, syncs int
	}{{sized(0), 0, 1}, {sized(maxBodyBytesForOneMirrorSync), maxBodyBytesForOneMirrorSync, 1}, {sized(200_000), 200_000, 2}, {echoes, len("order"), 2}}
	eachProtocol(t, func(t *testing.T, protocol string) {
		for _, upstream := range []state.UpstreamProtocol{"", state.UpstreamH2C} {
			for _, shape := range shapes {
				var handled atomic.Int32
				var arrived atomic.Pointer[time.Time]
				f := start(t, func(w http.ResponseWriter, r *http.Request) {
					handled.Add(1)
					arrived.Store(new(time.Now()))
					shape.handler(w, r)
				})
				f.publish(func(s *routing.Site) { s.Paths[0].Protocol = upstream })
				through := f.transport(protocol)
				send(through, order())
				f.nextEntry()
				f.mirror.exists.Store(true)
				send(through, get(shop))
				f.nextEntry()
				equal(t, "syncs without a mirror, and for GET", f.mirror.syncs.Load(), 0)

				equal(t, "length", len(send(through, order()).body), shape.size)
				equal(t, "failure", f.nextEntry().Failure, "")
				equal(t, "syncs", int(f.mirror.syncs.Load()), shape.syncs)
				if w := f.mirror.last.Load(); w.Node != "a" || w.Sent.After(*arrived.Load()) {
					t.Errorf("the sync does not cover the request: %+v", w)
				}
				for passing := range int32(shape.syncs) {
					f.mirror.syncs.Store(0)
					f.mirror.failing.Store(passing + 1)
					if got := send(through, order()); passing == 0 {
						equal(t, "status", got.status, http.StatusBadGateway)
					} else if got.err == nil {
						t.Errorf("a response of %d bytes looks complete", shape.size)
					}
					equal(t, "failure", f.nextEntry().Failure, accesslog.NotSynced)
				}
				equal(t, "requests at the service", int(handled.Load()), 3+shape.syncs)
			}
		}
	})
}

func TestHeldWritesAreNoTimeout(t *testing.T) {
	t.Parallel()
	f := start(t, func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})
	f.publish(func(s *routing.Site) { s.Paths[0].IdleTimeout = 100 * time.Millisecond })
	f.mirror.held.Store(true)
	w := f.open(head("GET /"))
	await(t, "the timeout has passed three times", func() bool { return f.mirror.checks.Load() >= 3 })
	f.mirror.held.Store(false)
	equal(t, "status after the hold", w.answer().status, http.StatusGatewayTimeout)
}
