package accesslog

import (
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
)

func TestRecent(t *testing.T) {
	t.Parallel()
	var r Recent
	now := time.Now()
	count := func(ago time.Duration, e Entry) {
		e.System = "shop"
		r.Count(&e, now.Add(-ago))
	}
	count(time.Hour, Entry{Service: "gone", Upstream: "n1", Status: 500})
	count(time.Minute, Entry{Service: "web", Upstream: "n1", Status: 200})
	count(time.Second, Entry{Service: "web", Upstream: "n1", Status: 500})
	count(time.Second, Entry{Service: "web", Upstream: "n1", Status: 501})
	count(time.Second, Entry{Service: "web", Upstream: "n1", Status: StatusClientLeft, Duration: time.Minute})
	count(time.Second, Entry{Service: "web", Upstream: "n2", Status: 404})
	count(time.Second, Entry{Service: "web", Status: StatusClientLeft, Duration: time.Minute})
	count(time.Second, Entry{Status: 503, Failure: Maintenance})

	for upstream, want := range map[string][]health.Tally{
		"":   {{Requests: 4, Failed: 2}, {Requests: 1}},
		"n1": {{Requests: 2, Failed: 1}, {Requests: 1}},
		"n3": {{}, {}},
	} {
		all := r.Tally(TallyQuery{Upstream: upstream, Ages: []time.Duration{10 * time.Second, 2 * time.Hour}}, now)
		if got := all.Of("shop", "web", 2); !slices.Equal(got, want) || len(all["shop"]) > 1 {
			t.Errorf("upstream %q: %+v, want %+v", upstream, all, want)
		}
	}
	if _, kept := r.steps[destination{"shop", "gone", "n1"}]; kept {
		t.Error("a service without requests is remembered")
	}
}

type waiter struct{ waited time.Duration }

func (w *waiter) Waited() time.Duration { return w.waited }

func (w *waiter) Occupying() time.Duration { return 0 }

func (w *waiter) Request() (method, path string, isPage bool) { return "GET", "/", true }

func TestUnanswered(t *testing.T) {
	t.Parallel()
	var r Recent
	now := time.Now()
	begin := func(waited time.Duration) Waiter {
		w := &waiter{waited}
		r.Begin(w, "shop", "web")
		return w
	}
	begin(time.Second)
	begin(health.HangsAfter)
	begin(time.Minute)
	r.End(begin(time.Minute), false, now)
	r.End(begin(time.Second), true, now)
	r.End(begin(gaveUpAfter), true, now)

	got := r.Tally(TallyQuery{Ages: []time.Duration{10 * time.Second, time.Hour}}, now).Of("shop", "web", 2)
	if want := []health.Tally{{Unanswered: 2}, {Unanswered: 1}}; !slices.Equal(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
