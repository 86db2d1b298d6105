package health

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// scene is three voters, seen from their leader n1.
type scene struct {
	*modeltest.Cluster
	seen Observations
}

func newScene(t *testing.T, model string) *scene {
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Run(model)
	c.S.Cluster.Recovery.Confirmed = modeltest.Epoch
	return &scene{c, Observations{Now: modeltest.Epoch, Self: "id-n1", Leader: "id-n1", Voters: []string{"id-n1", "id-n2", "id-n3"},
		Nodes: map[string]Node{}, Instances: map[string]Instance{}}}
}

func (s *scene) observe(service string, seen Instance) {
	s.seen.Instances[s.Instance(service).Key] = seen
}

// repair lets the leader and the nodes do what they can.
func (s *scene) repair() {
	s.Decide()
	for range 10 {
		for _, r := range s.S.SystemInstances("default") {
			s.Advance(r)
		}
	}
}

func TestProblems(t *testing.T) {
	t.Parallel()
	web, three := modeltest.Service("web", modeltest.Port), modeltest.Service("web", "instances = 3")
	pinned := web + modeltest.Pin(`web = ["n3"]`)
	user := modeltest.Service("user", `depends_on = { web = "web" }`)
	dies := func(s *scene) { s.Down("n3"); s.repair() }
	drained := func(s *scene) { s.Drain("n3", true); s.repair() }
	n2 := func(seen Node) func(*scene) { return func(s *scene) { s.seen.Nodes["id-n2"] = seen } }
	listener := func(serving bool, fault string, daysOld, daysLeft int) func(*scene) {
		return func(s *scene) {
			s.seen.Listeners = map[string]Listener{"id-n2": {serving, fault, s.seen.Now.AddDate(0, 0, -daysOld), s.seen.Now.AddDate(0, 0, daysLeft)}}
		}
	}
	token := func(daysOld, daysLeft int) func(*scene) {
		return func(s *scene) {
			s.S.APITokens = s.S.APITokens.Set("id", state.APIToken{Name: "ci", Created: s.seen.Now.AddDate(0, 0, -daysOld), Expires: s.seen.Now.AddDate(0, 0, daysLeft)})
		}
	}
	hugo := modeltest.Service("web", `requires = ["hugo"]`)
	lacksHugo := func(nodes ...string) func(*scene) {
		return func(s *scene) { s.Announce(state.AttrLacks, "hugo", nodes...) }
	}
	restarted := func(ago time.Duration) func(*scene) {
		return func(s *scene) { s.observe("web", Instance{Running: true, Restarts: 4, Started: s.seen.Now.Add(-ago)}) }
	}
	for _, test := range []struct {
		name, model string
		happens     func(*scene)
		want        []Code
		says        string
	}{
		{"all is well", three, func(*scene) {}, nil, ""},
		{"one node lacks a program", hugo, lacksHugo("n3"), nil, ""},
		{"all other nodes lack a program", hugo, lacksHugo("n2", "n3"), []Code{NodesUnequipped}, "web cannot fail over: all nodes except n1"},
		{"nodes beyond a pin lack a program", hugo + modeltest.Pin(`web = ["n1"]`), lacksHugo("n2", "n3"), nil, ""},
		{"a token that lasts", web, token(60, 30), nil, ""},
		{"a token near its end", web, token(80, 10), []Code{TokenExpiring}, "the API token ci expires at"},
		{"a token that has ended", web, token(91, -1), nil, ""},
		{"a token for a week", web, token(6, 1), nil, ""},
		{"two of three", three, dies, []Code{QuorumAtRisk, NodeDown, InstancesMissing}, "web has 2 of 3 instances"},
		{"two of three after a drain", three, drained, []Code{InstancesMissing}, "web has 2 of 3 instances"},
		{"no lease, so it may run", pinned, dies, []Code{ServiceUnavailable, QuorumAtRisk, NodeDown}, "the service may still be running on that node"},
		{"replaced", web, func(s *scene) { s.Down(s.S.NodeName(s.Instance("web").Node)); s.repair() }, []Code{QuorumAtRisk, NodeDown}, "2 of 3 voters"},
		{"no node is left", pinned + user, drained, []Code{ServiceWaiting, ServiceWaiting}, "user waits to be started: the service needs web"},
		{"a deploy is no problem", web, func(s *scene) { s.Deploy(web + user) }, nil, ""},
		{"until it stalls", web, func(s *scene) { s.Deploy(web + user); s.seen.Now = s.seen.Now.Add(time.Hour) }, []Code{ServiceUnavailable, DeploymentStuck}, "makes no progress"},
		{"failed", web, func(s *scene) { s.Deploy(web + user); s.Fail("user") }, []Code{ServiceUnavailable, InstanceFailed}, "has failed"},
		{"asleep", modeltest.Service("nightly", "on_demand {\n every = \"24h\"\n}"), func(*scene) {}, nil, ""},
		{"a crash loop between crashes", web, restarted(time.Second), []Code{InstanceCrashing}, "4 restarts"},
		{"crashes long ago", web, restarted(time.Hour), nil, ""},
		{"unhealthy", web, func(s *scene) { s.observe("web", Instance{Running: true, Unhealthy: true, Trouble: "503"}) }, []Code{ServiceUnavailable, InstanceUnhealthy}, "503"},
		{"sick and faulty", web, n2(Node{Sick: "disk full", Fault: "diverged"}), []Code{NodeFaulty, NodeSick}, "n2 accepts no new services or snapshots: disk full"},
		{"clocks apart", web, n2(Node{ClockOffset: -time.Minute}), []Code{ClockOffset}, "1m0s apart"},
		{"clocks close", web, n2(Node{ClockOffset: time.Second}), nil, ""},
		{"a busy port", web, listener(false, "in use", 0, 90), []Code{HTTPSFailing}, "n2 does not serve HTTPS: in use"},
		{"a certificate with weeks left", web, listener(true, "", 350, 15), nil, ""},
		{"a short-lived certificate", web, listener(true, "", 4, 2), nil, ""},
		{"a certificate near its expiry", web, listener(true, "", 77, 13), []Code{CertificateExpiring}, "on n2 is not valid after"},
		{"an expired certificate", web, listener(true, "expired", 91, -1), []Code{CertificateExpiring, HTTPSFailing}, "cannot replace"},
		{"one voter", web, func(s *scene) { s.seen.Voters = s.seen.Voters[:1] }, []Code{SingleVoter}, "n1 is the only voter"},
		{"alone", pinned, func(s *scene) {
			s.seen.Leader, s.seen.Nodes = "", map[string]Node{"id-n2": {Silent: true}, "id-n3": {Silent: true}}
		}, []Code{NoQuorum, ServiceUnavailable, NodeUnreachable, NodeUnreachable}, "reaches 1 of 3 voters"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			s := newScene(t, test.model)
			test.happens(s)
			s.seen.Systems = map[string]Wanted{"default": WantedBy(config.ParseKnown, s.S, "default")}
			var codes []Code
			text := ""
			for _, p := range Problems(s.S, s.seen) {
				codes, text = append(codes, p.Code), text+p.Message+"\n"
				if !strings.HasPrefix(p.Hint, "isonomia ") {
					t.Errorf("%s: the hint %q is no command", p.Code, p.Hint)
				}
			}
			if !slices.Equal(codes, test.want) || !strings.Contains(text, test.says) {
				t.Errorf("got %v, want %v with %q:\n%s", codes, test.want, test.says, text)
			}
		})
	}
}

func TestQuorumCountsVotersOnly(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		nodes, voters int
		down          string
		lost          bool
	}{{1, 1, "n1", true}, {2, 1, "n1", true}, {2, 1, "n2", false}, {3, 3, "n1", false}, {3, 3, "n1 n2", true}, {4, 3, "n1 n2", true}, {4, 3, "n1 n4", false}, {5, 5, "n1 n2", false}} {
		c := modeltest.NewCluster(t, test.nodes)
		for name := range strings.FieldsSeq(test.down) {
			c.Down(name)
		}
		q := CountQuorum(c.S, Observations{Leader: "id-n1", Voters: []string{"id-n1", "id-n2", "id-n3", "id-n4", "id-n5"}[:test.voters]})
		if q.Spare() < 0 != test.lost || strings.Contains(q.Forecast(), "lost") != test.lost {
			t.Errorf("%+v: %s", test, q.Forecast())
		}
	}
}

func TestWithoutQuorumNothingMoves(t *testing.T) {
	t.Parallel()
	s := newScene(t, modeltest.Service("web", "instances = 3")+modeltest.Service("lock", "exclusive = true"))
	survivor := s.Instance("lock").Node
	then := *s.S
	for id, n := range s.S.Nodes.All() {
		n.Down = id != survivor
		then.Nodes = then.Nodes.Set(id, n)
	}
	got := map[string]int{}
	for _, c := range WithoutQuorum(&then, "default").Changes {
		got[string(c.Action)+" "+c.Service]++
	}
	if !maps.Equal(got, map[string]int{"keep web": 1, "stop web": 2, "stop lock": 1}) {
		t.Errorf("%v", got)
	}
}

func TestPlanCannotStopWhatIsCutOff(t *testing.T) {
	t.Parallel()
	s := newScene(t, modeltest.Service("web", "instances = 3"))
	s.Down("n3")
	if got := Unstoppable(s.S, s.Plan(modeltest.Service("other", ""))); len(got) != 1 || !strings.HasPrefix(got[0], "web may still be running on n3") {
		t.Errorf("%q", got)
	}
}
