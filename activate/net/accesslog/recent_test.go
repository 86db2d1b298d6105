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
	if _, kept := r.buckets[requestCountKey{"shop", "gone", "n1"}]; kept {
		t.Error("a service without requests is remembered")
	}
}

type waiter struct{ waited time.Duration }

func (w *waiter) Waited() time.Duration { return w.waited }

func (w *waiter) Occupying() time.Duration { return 0 }

func (w *waiter) IsPage() bool { return true }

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
	r.End(begin(clientGaveUpThreshold), true, now)

	got := r.Tally(TallyQuery{Ages: []time.Duration{10 * time.Second, time.Hour}}, now).Of("shop", "web", 2)
	if want := []health.Tally{{Unanswered: 2, HungPages: 2}, {Unanswered: 1, HungPages: 1}}; !slices.Equal(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func TestKindsOfAnswers(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		entry Entry
		want  health.Tally
	}{
		"a page":                 {Entry{Page: true}, health.Tally{Pages: 1}},
		"a file":                 {Entry{Path: "/site.css"}, health.Tally{Files: 1}},
		"a file in the queue":    {Entry{Path: "/site.css", Wait: time.Minute}, health.Tally{Slow: 1}},
		"a long download":        {Entry{Duration: time.Hour}, health.Tally{}},
		"a long poll":            {Entry{Path: "/poll", Wait: time.Minute}, health.Tally{Polls: 1}},
		"a page that is as late": {Entry{Page: true, Wait: time.Minute}, health.Tally{Slow: 1, Pages: 1}},
		"a path that may wait":   {Entry{MayWait: true, Wait: health.SlowAfter}, health.Tally{}},
		"a slow upload":          {Entry{Occupied: time.Minute}, health.Tally{SlowUploads: 1}},
		"no room":                {Entry{Page: true, Status: 503, Failure: Overloaded}, health.Tally{Failed: 1, Refused: 1}},
	} {
		test.want.Requests = 1
		if got := countsForFinishedRequest(&test.entry, false); got != test.want {
			t.Errorf("%s: %+v, want %+v", name, got, test.want)
		}
	}
}
