package ingress

import (
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestWeights(t *testing.T) {
	t.Parallel()
	f := start(t, says("web"))
	f.lead("canary", newInstance(t, "a", says("canary")).Upstream)
	f.publish(func(s *routing.Site) {
		s.Paths[0].Backends[0].Weight = 9
		s.Paths[0].Backends = append(s.Paths[0].Backends, to("/", "canary").Backends...)
	})
	shares := func() string {
		n := map[string]int{}
		for range 20 {
			n[f.ask("GET /").body]++
		}
		return fmt.Sprint(n)
	}
	equal(t, "shares", shares(), "map[canary:2 web:18]")
	f.set("canary", routing.Route{})
	equal(t, "with a stopped service", shares(), "map[web:20]")
}

func TestChoiceOfUpstream(t *testing.T) {
	t.Parallel()
	f := start(t, echoes)
	far, ill := newInstance(t, "far", says("far")).Upstream, newInstance(t, "ill", says("ill")).Upstream
	far.Distance, ill.LastResort = 2, true
	f.lead("web", f.web.Upstream, far, ill)
	equal(t, "the nearest", f.open(webSocket).answer().status, 101)
	client := f.transport(h1)
	equal(t, "the least busy", send(client, order()).body, "far")
	f.lead("web", routing.Upstream{Node: "unreachable", Address: far.Address}, ill)
	equal(t, "the last resort", send(client, order()).body, "ill")
	f.lead("web", routing.Upstream{Node: "declining", Address: far.Address})
	equal(t, "a node that knows its instance to be ill", send(client, order()).body, "far")
}

func TestHold(t *testing.T) {
	t.Parallel()
	f := start(t, says("ok"), func(l *limits) { l.held = 1 })
	for want, route := range map[int]routing.Route{200: {Upstreams: []routing.Upstream{f.web.Upstream}}, 503: {}} {
		f.lead("web")
		w := f.open(head("POST /", "Content-Length: 1") + "x")
		await(t, "the request is held", func() bool { return f.Stats().Held == 1 })
		equal(t, "one too many", f.ask("GET /").status, 503)
		f.set("web", route)
		equal(t, "status", w.answer().status, want)
	}
	f = start(t, says("ok"), func(l *limits) { l.hold = time.Millisecond })
	f.lead("web")
	equal(t, "held too long", f.ask("GET /").status, 503)
}

func TestDroppedRequestsAreNotRepeated(t *testing.T) {
	eachProtocol(t, func(t *testing.T, protocol string) {
		var seen atomic.Int32
		f := start(t, func(_ http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			seen.Add(1)
			panic(http.ErrAbortHandler)
		})
		client := f.transport(protocol)
		equal(t, "GET", send(client, get(shop)).status, 502)
		equal(t, "attempts", seen.Load(), 1)
		other := newInstance(t, "b", says("ok")).Upstream
		other.Distance = 1
		f.lead("web", f.web.Upstream, other)
		equal(t, "POST", send(client, order()).status, 502)
		equal(t, "POST without a body", send(client, post(nil)).status, 502)
		equal(t, "GET beside another instance", send(client, get(shop)).status, 502)
	})
}

func TestPoolsLetGo(t *testing.T) {
	t.Parallel()
	for _, protocol := range []state.UpstreamProtocol{state.UpstreamHTTP, state.UpstreamH2C} {
		used := func(idle, age time.Duration) *fixture {
			f := start(t, says("old"), func(l *limits) { l.poolIdle, l.poolAge = idle, age })
			f.publish(func(s *routing.Site) { s.Paths[0].Protocol = protocol })
			for range 10 {
				equal(t, "body", f.ask("POST /").body, "old")
			}
			return f
		}
		replaced, idle, aged := used(time.Hour, time.Hour), used(time.Millisecond, time.Hour), used(time.Hour, 0)
		equal(t, "connections are reused", replaced.web.accepted.Load() < 5, true)
		equal(t, "connections beyond their age", aged.web.accepted.Load(), 10)
		replaced.lead("web", newInstance(t, "a", says("new")).Upstream)
		equal(t, "after a new version", replaced.ask("POST /").body, "new")
		replaced.lead("web")
		for _, f := range []*fixture{replaced, idle, aged} {
			await(t, "no connection and no pool is left", func() bool {
				f.balancer.mu.Lock()
				defer f.balancer.mu.Unlock()
				return f.web.open.Load() == 0 && len(f.balancer.pools) == 0 && !f.balancer.cleanupScheduled
			})
		}
	}
}
