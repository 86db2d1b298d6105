package health

import (
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// problems also has those that other checks would add.
func (s *scene) problems(more ...Problem) []Problem {
	s.seen.Systems = map[string]Wanted{"default": WantedBy(config.ParseKnown, s.S, "default")}
	e := &problemChecker{s: s.S, seen: s.seen}
	for _, p := range append(Problems(s.S, s.seen), more...) {
		p.Cause = nil
		e.addProblem(p)
	}
	e.assignRootCauses()
	return e.problems
}

// chains returns a sorted "code/service/node<code/service/node" for each problem.
func chains(problems []Problem) string {
	name := func(p Problem) string { return path.Join(string(p.Code), p.Service, p.Node) }
	var all []string
	for _, p := range problems {
		if all = append(all, name(p)); p.Cause != nil {
			all[len(all)-1] += "<" + name(*p.Cause)
		}
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

func TestCausesAndOutages(t *testing.T) {
	t.Parallel()
	service, pin := modeltest.Service, modeltest.Pin
	web, other := service("web", "depends_on = [\"db\"]\n"+modeltest.Port), service("other", "")
	shop := service("db", "state {}\n"+modeltest.Port) + web + other + pin(`db = ["n3"], web = ["n1"], other = ["n1"]`)
	site := service("db", modeltest.Port) + web + other + pin(`db = ["n3"], web = ["n1"], other = ["n2"]`)
	ingress := `ingress "shop.test" {
  service = "web"
}
`
	dies := func(node string) func(*scene) { return func(s *scene) { s.Down(node); s.repair() } }
	crashes := func(s *scene) { s.observe("db", Instance{Restarts: 3}) }
	const dead = "node_down/n3 quorum_at_risk<node_down/n3"
	visitors := []Problem{{Code: HostUnreachable, System: "default", Subject: "shop.test"}, {Code: RequestsFailing, System: "default", Service: "web"}}
	for _, test := range []struct {
		name, model string
		happens     func(*scene)
		more        []Problem
		want        string
		down        bool
	}{
		{"the node of the data dies", shop, dies("n3"), nil, dead + " service_unavailable/db<node_down/n3", true},
		{"and its client notices", shop, func(s *scene) { dies("n3")(s); s.observe("web", Instance{Running: true, Unhealthy: true}) }, nil,
			"instance_unhealthy/web/n1<node_down/n3 " + dead + " service_unavailable/db<node_down/n3 service_unavailable/web<node_down/n3", true},
		{"an unrelated crash stays apart", shop, func(s *scene) { dies("n3")(s); s.observe("other", Instance{Restarts: 3}) }, nil,
			"instance_crashing/other/n1 " + dead + " service_unavailable/db<node_down/n3 service_unavailable/other<instance_crashing/other/n1", true},
		{"a part of the system is left", site, crashes, nil, "instance_crashing/db/n3 service_unavailable/db<instance_crashing/db/n3", false},
		{"but not what is published", site + ingress, crashes, visitors, "host_unreachable<instance_crashing/db/n3 instance_crashing/db/n3 " +
			"requests_failing/web<instance_crashing/db/n3 service_unavailable/db<instance_crashing/db/n3", true},
		{"visitors do not need the dead node", site + ingress, dies("n2"), visitors,
			"host_unreachable node_down/n2 quorum_at_risk<node_down/n2 requests_failing/web service_unavailable/other<node_down/n2", false},
		{"visitors arrive at it", service("web", modeltest.Port) + pin(`web = ["n1"]`) + ingress, dies("n3"),
			[]Problem{{Code: HostUnreachable, System: "default", Subject: "shop.test", Node: "n3"}}, "host_unreachable/n3<node_down/n3 " + dead, false},
		{"no node is left", shop, func(s *scene) { s.Drain("n1", true); s.repair() }, nil, "service_waiting/other service_waiting/web", false},
		{"a dead node explains only some gaps", service("web", "instances = 3"), func(s *scene) { s.Drain("n2", true); s.repair(); dies("n3")(s) }, nil,
			"instances_missing/web " + dead, false},
		{"the observer may be cut off", shop, func(s *scene) { s.seen.Nodes["id-n3"] = Node{Silent: true} }, nil,
			"node_unreachable/n3 quorum_at_risk<node_unreachable/n3 service_unavailable/db<node_unreachable/n3", false},
		{"without a leader nothing starts", service("web", ""), func(s *scene) { s.seen.Leader = "" }, nil, "no_quorum service_unavailable/web<no_quorum", true},
		{"a slow deployment takes nothing down", service("web", modeltest.Port) + ingress, func(s *scene) {
			s.Deploy(service("db", "state {}\n"+modeltest.Port) + web + ingress)
			s.seen.Now = s.seen.Now.Add(2 * time.Minute)
		}, nil, "service_unavailable/db", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			s := newScene(t, test.model)
			test.happens(s)
			problems := s.problems(test.more...)
			if got, o := chains(problems), OutageOf(s.S, "default", problems); got != test.want || o.Down != test.down {
				t.Errorf("got  %s, %+v\nwant %s", got, o, test.want)
			}
		})
	}
}

func TestDeadNodeIsTheCauseForServers(t *testing.T) {
	t.Parallel()
	for node, follows := range map[string]Code{"n1": FailoverBlocked, "n2": WritesBlocked} {
		s := newScene(t, modeltest.Service("web", ""))
		s.Cluster = modeltest.NewReplicated(t, "replicas = 1\nstrict = true")
		s.S.Cluster.Recovery.Confirmed = modeltest.Epoch
		s.Down(node)
		problems := s.problems()
		groups := slices.DeleteFunc(slices.Clone(problems), func(p Problem) bool { return p.Cause != nil })
		if chains(groups) != "node_down/"+node || !strings.Contains(chains(problems), string(follows)) || !OutageOf(s.S, "default", problems).Down {
			t.Errorf("%s: %s", node, chains(problems))
		}
	}
}

func TestServicesThatWaitForEachOtherHaveOneCause(t *testing.T) {
	t.Parallel()
	peer := func(name, of string) string {
		return modeltest.Service(name, `connects_to = ["`+of+`"]`+"\n"+modeltest.Port)
	}
	s := newScene(t, peer("a", "b")+peer("b", "a")+modeltest.Pin(`a = ["n3"], b = ["n3"]`))
	s.Drain("n3", true)
	s.repair()
	if got := chains(s.problems()); got != "service_waiting/a<service_waiting/b service_waiting/b" {
		t.Error(got)
	}
}

func TestWaitingServiceSaysWhatTheNodesLack(t *testing.T) {
	t.Parallel()
	s := newScene(t, modeltest.Service("web", "")+modeltest.Pin(`web = ["n3"]`))
	s.Drain("n3", true)
	s.repair()
	if p := s.problems()[0]; !strings.Contains(p.Message, "not on n3: the node is drained") || !s.seen.Systems["default"].DependsOnNodes() {
		t.Error(p.Message)
	}
}

func TestFirstDeploymentIsNoOutage(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	if o := OutageOf(s, "default", []Problem{{Code: ServiceUnavailable, Severity: Critical, System: "default", Service: "web"}}); o.Down || o.Impaired {
		t.Errorf("%+v", o)
	}
}
