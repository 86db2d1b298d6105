package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// pressedScene has the published web on n2, and its database on n3. They were deployed an hour ago.
func pressedScene(t *testing.T, ingress string) *scene {
	s := newScene(t, modeltest.Service("web", "depends_on = [\"db\"]\nport \"http\" { expose = \"cluster\" }")+modeltest.Service("db", modeltest.Port)+
		modeltest.Pin(`web = ["n2"], db = ["n3"]`)+"\ningress \"shop.test\" {\nservice = \"web\"\ntls = \"off\"\n"+ingress+"\n}\n")
	s.seen.Now = s.seen.Now.Add(time.Hour)
	s.seen.Systems = map[string]Wanted{"default": {}}
	return s
}

func (s *scene) visit(periods ...Tally) { s.seen.Requests = Tallies{"default": {"web": periods}} }

func repeated[T any](count int, v T) []T { return slices.Repeat([]T{v}, count) }

// expect compares the problems that are more than information.
func (s *scene) expect(t *testing.T, want, says string) {
	t.Helper()
	all := Problems(s.S, s.seen)
	if text := fmt.Sprint(all); !strings.Contains(text, says) {
		t.Errorf("no %q in %s", says, text)
	}
	if got := chains(slices.DeleteFunc(all, func(p Problem) bool { return p.Severity == Info })); got != want {
		t.Errorf("problems %q, want %q", got, want)
	}
}

func TestSlowSites(t *testing.T) {
	t.Parallel()
	const slow, failing, bounded = "site_slow/web", "requests_failing/web", "max_requests = 4"
	queued := Tally{Requests: 40, Slow: 40, Unanswered: 80}
	for name, test := range map[string]struct {
		periods             []Tally
		ingress, want, says string
	}{
		"a queue":                     {periods: repeated(4, queued), want: slow, says: "set max_requests"},
		"a short spike":               {periods: repeated(3, queued)},
		"silence after a spike":       {periods: append(repeated(3, Tally{}), repeated(6, Tally{Unanswered: 50})...)},
		"a quiet site":                {periods: slices.Repeat([]Tally{{}, {}, {}, {Requests: 1, Slow: 1}}, 5), want: slow},
		"one slow page in five":       {periods: repeated(9, Tally{Requests: 50, Slow: 10})},
		"slow pages with quick files": {periods: repeated(4, Tally{Requests: 100, Slow: 5, Files: 95}), want: slow},
		"long polls":                  {periods: repeated(9, Tally{Requests: 10, Polls: 10, Unanswered: 25})},
		"polls of all lengths":        {periods: repeated(9, Tally{Requests: 13, Slow: 9, Polls: 2})},
		"each page leaves a poll":     {periods: repeated(9, Tally{Requests: 10, Pages: 10, Unanswered: 14})},
		"a spike is refused":          {periods: repeated(4, Tally{Requests: 120, Failed: 80, Refused: 80}), ingress: bounded, want: slow, says: "more instances"},
		"all are refused":             {periods: repeated(3, Tally{Requests: 9, Failed: 9, Refused: 9}), ingress: bounded, want: failing, says: "no answer"},
		"most hang":                   {periods: repeated(3, Tally{Requests: 5, Unanswered: 20}), want: failing},
		"all but many files hang":     {periods: repeated(3, Tally{Requests: 90, Files: 90, Unanswered: 2}), want: failing},
		"pages hang, and no API call": {periods: repeated(3, Tally{Requests: 90, Unanswered: 2, HungPages: 2}), want: failing},
		"uploads occupy it":           {periods: repeated(3, Tally{Unanswered: 20, SlowUploads: 1}), want: failing, says: "set buffer_uploads"},
	} {
		t.Run(name, func(t *testing.T) {
			s := pressedScene(t, test.ingress)
			s.visit(test.periods...)
			s.expect(t, test.want, test.says)
		})
	}
}

func TestDeployHidesNoCrowd(t *testing.T) {
	t.Parallel()
	s := pressedScene(t, "")
	s.seen.Now = modeltest.Epoch
	s.visit(repeated(4, Tally{Requests: 9, Slow: 9})...)
	s.expect(t, "site_slow/web", "")
}

func TestStarvedNodes(t *testing.T) {
	t.Parallel()
	const (
		step    = 15 * time.Second
		starved = "node_starved/n3"
		dead    = "node_down/n3"
		out     = "instance_unhealthy/db/n3 service_unavailable/db<instance_unhealthy/db/n3"
	)
	db := Consumer{Work: ServiceWork, System: "default", Service: "db", CPU: 0.1, Memory: 100 << 20}
	worker := Consumer{Work: ServiceWork, System: "mail", Service: "worker", CPU: 0.8, Memory: 300 << 20}
	busy := Stalls{Span: step, CPU: 0.9}
	thrashing := Stalls{Span: step, Memory: 0.6, Disk: 0.9}
	crashes := func(s *scene) { s.observe("db", Instance{Running: true, Restarts: 3, Started: s.seen.Now}) }
	for name, test := range map[string]struct {
		stalls     []Stalls
		kills      []Kill
		happens    func(*scene)
		want, says string
	}{
		"a short stall":    {stalls: repeated(2, thrashing)},
		"it is over":       {stalls: append([]Stalls{{Span: step}}, repeated(9, thrashing)...)},
		"thrashing":        {stalls: repeated(3, thrashing), want: starved, says: "the largest consumer is mail/worker, with 300 MiB of 512 MiB"},
		"a minute of work": {stalls: repeated(4, busy), says: "n3 is short of CPU time"},
		"a hog":            {stalls: repeated(8, busy), want: starved, says: "mail/worker, with 0.80 of 1 cores"},
		"steal":            {stalls: repeated(8, Stalls{Span: step, Steal: 0.7}), want: starved, says: "70% of the CPU time to other virtual machines"},
		"a long backup":    {stalls: repeated(40, Stalls{Span: step, Disk: 0.9}), says: "disk throughput"},
		"visitors suffer": {stalls: repeated(4, busy), happens: func(s *scene) { s.visit(repeated(4, Tally{Requests: 9, Slow: 9})...) },
			want: starved + " site_slow/web<" + starved, says: "the largest consumer on n3 is mail/worker, with 0.80 of 1 cores isonomia ingress log"},
		"errors are not its fault": {stalls: repeated(4, busy), happens: func(s *scene) { s.observe("db", Instance{Running: true, Unhealthy: true}) }, want: out},
		"timeouts are": {stalls: repeated(4, busy), happens: func(s *scene) { s.observe("db", Instance{Running: true, Unhealthy: true, TimesOut: true}) },
			want: "instance_unhealthy/db/n3<" + starved + " " + starved + " service_unavailable/db<" + starved},
		"a victim": {kills: []Kill{{Victim: db, Largest: worker}}, happens: crashes,
			want: "instance_crashing/db/n3<" + starved + " " + starved, says: "default/db was killed; the largest consumer is mail/worker"},
		"its own limit": {kills: repeated(3, Kill{Victim: db, Limit: 1 << 30}), happens: crashes,
			want: "instance_crashing/db/n3<memory_limit_hit/db/n3 memory_limit_hit/db/n3", says: "limit of 1 GiB"},
		"one large request":  {kills: []Kill{{Victim: db, Limit: 1 << 30}}},
		"a kill long ago":    {kills: []Kill{{Victim: db, Age: 5 * time.Minute}}},
		"a build has failed": {kills: []Kill{{Victim: Consumer{Work: BuildWork}}}},
		"then it fell silent": {stalls: []Stalls{thrashing}, happens: func(s *scene) { s.Down("n3") }, says: "at the time of its last report",
			want: dead + " " + starved + "<" + dead + " quorum_at_risk<" + dead + " service_unavailable/db<" + dead},
		"it was busy when it died": {stalls: repeated(4, busy), happens: func(s *scene) { s.Down("n3") }, says: "n3 was short of CPU time",
			want: dead + " " + starved + "<" + dead + " quorum_at_risk<" + dead + " service_unavailable/db<" + dead},
		"an old report": {stalls: repeated(3, thrashing), happens: func(s *scene) { s.seen.Now = s.seen.Now.Add(3 * time.Minute) }},
	} {
		t.Run(name, func(t *testing.T) {
			s := pressedScene(t, "")
			p := Pressure{Cores: 1, Memory: 512 << 20, Consumers: []Consumer{db, worker}, Stalls: test.stalls, Kills: test.kills}
			s.seen.Pressures = map[string]HeardPressure{"id-n3": {p.Brief(), s.seen.Now}}
			if test.happens != nil {
				test.happens(s)
			}
			s.expect(t, test.want, test.says)
		})
	}
}

func TestSilentProxyResolvesNothing(t *testing.T) {
	t.Parallel()
	s := pressedScene(t, "")
	alert := state.Alert{Code: string(SiteSlow), System: "default", Service: "web"}
	if Hidden(s.S, s.seen, nil)(alert) {
		t.Error("hidden although all have answered")
	}
	s.seen.Unheard = map[string]bool{"id-n1": true}
	if !Hidden(s.S, s.seen, nil)(alert) {
		t.Error("the node that has the visitors says nothing, and the site counts as quick")
	}
}

func TestJudgeTimeout(t *testing.T) {
	t.Parallel()
	type periods = [3]Tally
	prompt := Tally{Requests: 10}
	hung := Tally{Unanswered: 40}
	for name, test := range map[string]struct {
		own, waiting periods
		clients      Clients
		trial        bool
		want         Load
	}{
		"nobody comes":               {want: Stuck},
		"it serves":                  {own: periods{prompt}, want: Busy},
		"it has just stopped":        {own: periods{1: prompt}, want: Stuck},
		"each request takes long":    {own: periods{1: {Requests: 2, Slow: 2}}, want: Busy},
		"or very long":               {own: periods{1: {Requests: 1, Polls: 1}}, want: Busy},
		"it serves one in five":      {own: periods{{Requests: 10, Slow: 10}}, waiting: periods{hung}, want: Busy},
		"only errors":                {own: periods{{Requests: 9, Failed: 9}}, clients: Clients{Sent: true}, want: Stuck},
		"only files":                 {own: periods{{Requests: 9, Files: 9}}, clients: Clients{Sent: true}, want: Stuck},
		"some at once, others never": {own: periods{prompt}, waiting: periods{1: hung}, want: Stuck},
		"no page":                    {own: periods{prompt}, waiting: periods{{Unanswered: 1, HungPages: 1}}, want: Stuck},
		"its sibling serves":         {own: periods{prompt}, clients: Clients{Shared: true}, want: Stuck},
		"clients of a port":          {clients: Clients{Sent: true}, want: Busy},
		"a proxy is silent":          {clients: Clients{Incomplete: true}, want: LoadUnknown},
		"it relieves a full server":  {waiting: periods{hung, hung, hung}, trial: true, want: Busy},
		"it replaces a quick server": {own: periods{2: prompt}, waiting: periods{hung}, trial: true, want: Stuck},
	} {
		test.clients.Own = test.own[:]
		for i, own := range test.own {
			test.clients.All = append(test.clients.All, own.Plus(test.waiting[i]))
		}
		if got := JudgeTimeout(state.Instance{Trial: test.trial}, test.clients); got != test.want {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}
