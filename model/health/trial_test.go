package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const shopIngress = `
ingress "*.shop.test" {
  hosts   = ["shop.test"]
  service = "web"
  path "/api" {
    service      = "api"
    strip_prefix = true
  }
  path "/old" { service = "web" }
}
`

func shopModel(more string) string {
	return modeltest.Service("web", modeltest.Port+"\n"+more) + modeltest.Service("api", modeltest.Port) + modeltest.Service("worker", modeltest.Port) + shopIngress
}

func TestWhoIsCompared(t *testing.T) {
	t.Parallel()
	ports := func(s *scene, service string) (got []string) {
		for _, v := range Compared(s.S, s.Instance(service)) {
			got = append(got, v.Host+v.Path)
		}
		return got
	}
	for more, want := range map[string][]string{
		"":                           {"shop.test/"},
		`health { tcp = true }`:      {"shop.test/"},
		`update { compare = false }`: nil,
		`health { disabled = true }`: nil,
	} {
		s := newScene(t, modeltest.Service("other", ""))
		s.Deploy(shopModel(more) + modeltest.Service("other", ""))
		if got := ports(s, "web"); !slices.Equal(got, want) {
			t.Errorf("%q: visits %q, want %q", more, got, want)
		}
		if api, worker := ports(s, "api"), ports(s, "worker"); !slices.Equal(api, []string{"shop.test/"}) || worker != nil {
			t.Errorf("api is visited at %q, and worker at %q", api, worker)
		}
	}
	s := newScene(t, modeltest.Service("other", ""))
	s.Deploy(shopModel("") + modeltest.Service("other", ""))
	deploying := MayFail(s.S, s.Instance("web"))
	for key, in := range s.S.Intents.All() {
		in.Kind = state.KindRecover
		s.S.Intents = s.S.Intents.Set(key, in)
	}
	if got := ports(s, "web"); got == nil || MayFail(s.S, s.Instance("web")) || !deploying {
		t.Errorf("a recovery visits %q, and must differ from a deploy in that it only warns", got)
	}
	s = newScene(t, shopModel(""))
	s.Down(s.S.NodeName(s.Instance("web").Node))
	s.Decide()
	if got := ports(s, "web"); got != nil {
		t.Errorf("a spare of the settled version is visited at %q", got)
	}
}

func TestHostOfACheckReachesTheSpec(t *testing.T) {
	t.Parallel()
	s := newScene(t, shopModel("health {\nhttp = \"/\"\nheaders = { host = \"shop.test\", x-a = \"b\" }\n}"))
	if h := s.Instance("web").Spec.Health; h.Host != "shop.test" || len(h.Headers) != 1 || h.Headers["X-A"] != "b" {
		t.Errorf("%+v", h)
	}
}

func TestJudgeVisit(t *testing.T) {
	t.Parallel()
	const deadline = 30 * time.Second
	plain := state.Instance{Spec: state.Spec{StartWait: deadline}}
	checked := plain
	checked.Spec.Health = &state.HealthSpec{Command: []string{"true"}}
	passes, warns := Verdict{}, Verdict{Patience: WarningPatience}
	for _, test := range []struct {
		name        string
		r           state.Instance
		now, before Reception
		want        Verdict
	}{
		{"a fix", plain, Served, Erring, passes},
		{"a broken release", plain, Erring, Served, Verdict{Patience: serverErrorTimeout, Fails: true}},
		{"one that warms up", plain, Unready, Served, Verdict{Patience: deadline, Fails: true}},
		{"one that hangs", plain, Silent, Served, Verdict{Patience: deadline, Fails: true}},
		{"a slow first page", plain, Silent, NotAsked, passes},
		{"a crash, which the trial sees", plain, NotAsked, Served, passes},
		{"an error with nothing to compare", plain, Erring, NotAsked, warns},
		{"as broken as before", plain, Erring, Erring, warns},
		{"better than deaf", plain, Erring, Unreachable, warns},
		{"deaf", plain, Unreachable, Served, Verdict{Patience: deadline, Fails: true}},
		{"deaf from the first", plain, Unreachable, NotAsked, Verdict{Patience: deadline, Fails: true}},
		{"deaf from the first, with its own check", checked, Unreachable, NotAsked, warns},
		{"as deaf as before", plain, Unreachable, Unreachable, warns},
	} {
		got := JudgeVisit(test.r, state.Visit{Host: "shop.test", Path: "/"}, Answer{Reception: test.now}, Answer{Reception: test.before})
		named := strings.Contains(got.Why, "shop.test")
		if got.Why = ""; got != test.want || named != (test.want != passes) {
			t.Errorf("%s: %+v, naming the host: %v; want %+v", test.name, got, named, test.want)
		}
	}
}

func TestJudgeRequests(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name                  string
		during, last, earlier Tally
		fails                 bool
	}{
		{"all fail", tally(10, 10, 0), tally(20, 0, 0), tally(500, 1, 0), true},
		{"one page of five", tally(100, 20, 0), Tally{}, tally(500, 0, 0), true},
		{"too few to tell", tally(4, 4, 0), tally(20, 0, 0), tally(500, 0, 0), false},
		{"a few among many", tally(1000, 20, 0), tally(1000, 0, 0), Tally{}, false},
		{"as many as always", tally(20, 9, 0), tally(100, 30, 0), tally(1000, 300, 0), false},
		{"a migration has just broken the old one", tally(10, 10, 0), tally(20, 20, 0), tally(500, 0, 0), false},
		{"the old one left more without an answer", tally(40, 10, 0), tally(10, 0, 30), tally(500, 0, 0), false},
		{"it refuses what it has no room for", Tally{Requests: 30, Failed: 20, Refused: 20}, tally(20, 0, 0), tally(500, 0, 0), false},
		{"nothing to compare", tally(10, 10, 0), Tally{}, tally(2, 0, 0), false},
	} {
		if why := JudgeRequests([]Tally{test.during}, []Tally{test.during, test.last, test.earlier}); (why != "") != test.fails {
			t.Errorf("%s: %q", test.name, why)
		}
	}
}

func TestAnswerByRequests(t *testing.T) {
	t.Parallel()
	good, bad := Tally{Requests: 3}, Tally{Requests: 3, Failed: 3}
	for _, test := range []struct {
		name     string
		onDemand *state.OnDemand
		periods  []Tally
		want     Reception
	}{
		{"it served until the deployment", nil, []Tally{bad, good, {}, good, bad}, Served},
		{"it had broken", nil, []Tally{{}, bad, good, good}, NotAsked},
		{"it hung", nil, []Tally{{}, {Unanswered: 1}, good, good}, NotAsked},
		{"too few to tell", nil, []Tally{good, good}, NotAsked},
		{"it sleeps", &state.OnDemand{}, []Tally{{}, good, good}, NotAsked},
	} {
		if got := AnswerByRequests(state.Instance{OnDemand: test.onDemand}, test.periods); got.Reception != test.want {
			t.Errorf("%s: %+v", test.name, got)
		}
	}
}

func TestRequestsFailing(t *testing.T) {
	t.Parallel()
	hang, bad, good, some := Tally{Unanswered: 10}, tally(10, 10, 0), tally(10, 0, 0), tally(10, 2, 0)
	for _, test := range []struct {
		name    string
		periods []Tally // the newest first
		want    Severity
	}{
		{"an outage", []Tally{bad, bad, bad, good}, Critical},
		{"on a quiet site", []Tally{{}, tally(2, 2, 0), {}, {}, tally(1, 1, 0), tally(2, 2, 0)}, Critical},
		{"a part of the site", []Tally{some, some, some}, Warning},
		{"a burst", []Tally{bad, bad, good}, ""},
		{"it is over", []Tally{{}, tally(1, 0, 0), bad, bad, bad}, ""},
		{"three strays", []Tally{tally(1, 1, 0), tally(1, 1, 0), tally(1, 1, 0)}, ""},
		{"all hang", []Tally{hang, hang, hang, good}, Critical},
		{"they hang on a quiet site", []Tally{{}, tally(0, 0, 2), {}, tally(0, 0, 1), tally(0, 0, 2)}, Critical},
		{"a pause", []Tally{hang, hang, good}, ""},
		{"they are answered again", []Tally{tally(5, 0, 10), hang, hang, hang}, ""},
		{"long polls", []Tally{tally(10, 0, 14), tally(7, 0, 10), tally(12, 0, 7), tally(9, 0, 12)}, ""},
		{"the login service fails", []Tally{{NoVerdict: 3}, {NoVerdict: 3, Requests: 1}, {NoVerdict: 3}, good}, Critical},
		{"it has failed for a moment", []Tally{{NoVerdict: 9}, {NoVerdict: 9}, good}, ""},
		{"it fails for a few", []Tally{{NoVerdict: 3, Requests: 9}, {NoVerdict: 3, Requests: 9}, {NoVerdict: 3, Requests: 9}}, ""},
		{"one in a hundred", []Tally{tally(1000, 10, 0), tally(1000, 10, 0), tally(1000, 10, 0)}, ""},
	} {
		s := newScene(t, shopModel(""))
		s.seen.Systems, s.seen.Now = map[string]Wanted{"default": {}}, s.seen.Now.Add(time.Hour)
		s.seen.Requests = Tallies{"default": {"web": test.periods, "worker": test.periods, "gone": test.periods}}
		var got []Severity
		for _, p := range Problems(s.S, s.seen) {
			if p.Code == RequestsFailing {
				got = append(got, p.Severity)
			}
		}
		if test.want == "" && got != nil || test.want != "" && !slices.Equal(got, []Severity{test.want}) {
			t.Errorf("%s: %q, want %q", test.name, got, test.want)
		}
		s.seen.Now = modeltest.Epoch
		if slices.ContainsFunc(Problems(s.S, s.seen), func(p Problem) bool { return p.Code == RequestsFailing }) {
			t.Errorf("%s: it counts against a version that has just been deployed", test.name)
		}
	}
}

func TestMergeDropsWhatCannotBeTrue(t *testing.T) {
	t.Parallel()
	all := Tallies{}
	all.Merge(Tallies{"shop": {"web": {tally(5, 1, 0), tally(1, 2, 0), tally(1, 0, -1), tally(9, 9, 0)}}, "theirs": {"web": {tally(9, 9, 0)}}}, 3, func(system string) bool { return system == "shop" })
	if got := all.Of("shop", "web", 3); !slices.Equal(got, []Tally{tally(5, 1, 0), {}, {}}) || len(all) != 1 {
		t.Errorf("%+v", all)
	}
}

func tally(requests, failed, unanswered int) Tally {
	return Tally{Requests: requests, Failed: failed, Unanswered: unanswered}
}
