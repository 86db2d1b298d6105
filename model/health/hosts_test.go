package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const publishedHost = "shop.test"

// publishedOnN1 returns a model whose service may run on n1 only.
func publishedOnN1(service, ingress string) string {
	return modeltest.Service("web", "port \"http\" { listen = \"fds\" }\n"+service) + modeltest.Pin(`web = ["n1"]`) +
		fmt.Sprintf("ingress %q {\n service = \"web\"\n tls = \"off\"\n%s\n}\n", publishedHost, ingress)
}

// leads records DNS records for some nodes. Any other word stands for a foreign address.
func (s *scene) leads(to string) {
	arrival := state.Arrival{Nodes: map[string]string{}}
	for name := range strings.FieldsSeq(to) {
		if n, ok := s.S.NodeByName(name); ok {
			arrival.Nodes[n.Host] = n.ID
		} else {
			arrival.Elsewhere = true
		}
	}
	s.Must(state.RecordArrival{Host: publishedHost, Arrival: arrival})
}

func TestHostUnreachable(t *testing.T) {
	t.Parallel()
	usual := publishedOnN1("", "")
	dies := func(name string) func(*scene) { return func(s *scene) { s.Down(name); s.repair() } }
	meets := func(o state.Obstacle) func(*scene) {
		return func(s *scene) {
			s.Must(state.ReportEntrance{Node: "id-n3", Entrance: state.Entrance{HTTPPort: 80, Obstacles: []state.Obstacle{o}}})
		}
	}
	for _, test := range []struct {
		name, model, dns string
		happens          func(*scene)
		want             string // the beginning of: severity, node, message
	}{
		{"healthy, and no node has reported", usual, "n1 n2 n3", func(*scene) {}, ""},
		{"a deploy", usual, "n3", func(s *scene) { s.Deploy(publishedOnN1(`port "admin" {}`, "")) }, ""},
		{"a drain", usual, "n3", func(s *scene) { s.Drain("n3", true) }, ""},
		{"asleep", publishedOnN1("on_demand {}", ""), "n3", func(*scene) {}, ""},
		{"a dead node that DNS does not name", usual, "n1 n2", dies("n3"), ""},
		{"behind a balancer", usual, "balancer", dies("n3"), ""},
		{"only the agent is dead", usual, "n3", func(s *scene) { s.Down("n3"); s.seen.Proxies = map[string]Proxy{"id-n3": {Alone: true}} }, ""},
		{"the service is down too", usual, "n1", dies("n1"), ""},
		{"the only address is dead", usual, "n3", dies("n3"), "critical n3 shop.test does not serve any of its clients: its DNS records lead to n3, and n3 is down; n1 (10.0.0.1) could serve the host instead"},
		{"one of two", usual, "n2 n3", dies("n3"), "warning n3 shop.test serves only some"},
		{"one beside a foreign one", usual, "balancer n3", dies("n3"), "warning n3"},
		{"it was removed", usual, "n3", func(s *scene) { s.Must(state.RemoveNode{ID: "id-n3"}) }, "critical n3"},
		{"all its nodes", publishedOnN1("", `nodes = ["n2", "n3"]`), "", func(s *scene) { s.Down("n2"); s.Down("n3") }, "critical  shop.test does not serve any of its clients: n2 is down; n3 is down"},
		{"without a quorum", usual, "n3", func(s *scene) {
			s.seen.Leader, s.seen.Nodes["id-n3"] = "", Node{Silent: true}
			s.observe("web", Instance{Running: true})
		}, "critical n3"},
		{"a taken port", publishedOnN1("", `nodes = ["n3"]`), "balancer", meets(state.Obstacle{Kind: state.ObstacleHTTPPort, Detail: "80: in use"}),
			"critical n3 shop.test does not serve any of its clients: n3 cannot listen on port 80: in use"},
		{"cut off", usual, "n1 n3", meets(state.Obstacle{Kind: state.ObstacleCutOff, Host: publishedHost}), "warning n3"},
	} {
		s, got := newScene(t, test.model), ""
		s.leads(test.dns)
		test.happens(s)
		s.seen.Systems = map[string]Wanted{"default": WantedBy(config.ParseKnown, s.S, "default")}
		for _, p := range Problems(s.S, s.seen) {
			if p.Code == HostUnreachable && p.System == "default" && p.Subject == publishedHost {
				got += fmt.Sprintf("%s %s %s", p.Severity, p.Node, p.Message)
			}
		}
		if !strings.HasPrefix(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestForecastHosts(t *testing.T) {
	t.Parallel()
	const down, drain, balancer = false, true, "trusted_proxies = [\"10.9.0.0/16\"]\n"
	for _, test := range []struct {
		ingress, dns string
		drained      bool
		node, want   string
	}{
		{"", "n3", down, "n3", "clients could no longer reach shop.test: its DNS records lead only to n3"},
		{"", "n2 n3", down, "n3", "some clients of shop.test"},
		{"", "n2", down, "n3", ""},
		{"", "n2", down, "n1", "clients could no longer reach shop.test: web would not run on any node"},
		{"", "n2", drain, "n1", "clients could no longer reach shop.test: web would not run on any node"},
		{"", "router", down, "n3", "cannot tell"},
		{balancer, "balancer", down, "n3", ""},
		{`nodes = ["n3"]`, "", down, "n3", "none of its ingress nodes"},
		{`nodes = ["n2"]`, "", down, "n3", ""},
		{"", "n2 n3", drain, "n3", "the DNS records of shop.test lead to n3"},
		{"", "n2", drain, "n3", ""},
		{balancer + `nodes = ["n3"]`, "balancer", drain, "n3", "health check"},
	} {
		s := newScene(t, publishedOnN1("", test.ingress))
		s.leads(test.dns)
		then := plan.WithNodes(s.S, func(n state.Node) state.Node { n.Down, n.Draining = !test.drained, test.drained; return n }, "id-"+test.node)
		p, diags := plan.MemoryUse(nil).Repair(config.ParseKnown, then, s.Intent(1), nil)
		got := strings.Join(ForecastHosts(s.S, then, p), "\n")
		if diags.HasErrors() || !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%+v: %q, %v", test, got, diags)
		}
	}
}

func TestAbandonedWays(t *testing.T) {
	t.Parallel()
	secure := strings.Replace(publishedOnN1("", ""), `"off"`, `"local"`, 1)
	s := newScene(t, secure)
	s.leads("n3")
	s.Must(state.RecordCertificate{Certificate: state.Certificate{Host: publishedHost, Issued: state.IssuedCertificate{Chain: "pem"}}})
	got := strings.Join(AbandonedWays(s.S, s.Plan(publishedOnN1("", `nodes = ["n2"]`))), "\n")
	if !strings.Contains(got, "lead to n3, which would no longer serve the host") || !strings.Contains(got, "would lose HTTPS") {
		t.Error(got)
	}
	if got := AbandonedWays(s.S, s.Plan(strings.Replace(secure, `"local"`, "\"auto\"\nnodes = [\"n3\"]", 1))); len(got) > 0 {
		t.Error(got)
	}
}
