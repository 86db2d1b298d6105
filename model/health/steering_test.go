package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	keptRecords = "dns {\n provider = \"hook\"\n hook = \"zone\"\n}\n"
	floatingIP  = "10.0.0.50"
	floatingOne = "floating_addresses = [\"" + floatingIP + "\"]\n"
)

// steered returns a scene in which visitors come to n3 alone by a floating address, or to all nodes by DNS.
func steered(t *testing.T, ingress string) *scene {
	s := newScene(t, publishedOnN1("", ingress))
	for _, id := range []string{"id-n1", "id-n2", "id-n3"} {
		s.reports(id)
	}
	if ingress == keptRecords {
		s.lists(state.ProviderFault{}, "10.0.0.1", "10.0.0.2", "10.0.0.3")
		s.leads("n1 n2 n3")
	} else {
		s.floats(state.Address{Node: "id-n3", Floating: &state.Floating{}})
	}
	return s
}

func (s *scene) reports(node string, obstacles ...state.Obstacle) {
	s.Must(state.ReportEntrance{Node: node, Entrance: state.Entrance{HTTPPort: 80, Obstacles: obstacles}})
}

func (s *scene) lists(fault state.ProviderFault, live ...string) {
	s.Must(state.RecordDNS{Host: publishedHost, Records: state.DNSRecords{Revision: s.S.DNSRecords.At(publishedHost).Revision, Live: live, Fault: fault}})
}

func (s *scene) floats(a state.Address) {
	a.IP, a.Revision = floatingIP, s.S.Addresses.At(floatingIP).Revision
	s.Must(state.SetAddress{Address: a})
}

func TestSteeringProblems(t *testing.T) {
	t.Parallel()
	down, hook := state.ProviderFault{Reason: "the provider is down"}, &state.Floating{Hook: []string{"/assign"}}
	unable := func(nodes ...string) func(*scene) {
		return func(s *scene) {
			for _, id := range nodes {
				s.reports(id, state.Obstacle{Kind: state.ObstacleAddress, Host: floatingIP, Detail: "no interface is in its network"})
			}
		}
	}
	for _, test := range []struct {
		ingress string
		happens func(*scene)
		want    string
	}{
		{keptRecords, func(*scene) {}, ""},
		{keptRecords, func(s *scene) { s.lists(down) }, "warning dns_update_failing the DNS records of shop.test cannot be updated to point to its nodes: the provider is down"},
		{keptRecords, func(s *scene) { s.lists(state.ProviderFault{}, "old.example") }, "warning dns_records_foreign shop.test leads to old.example, and the cluster knows no public address"},
		{keptRecords, func(s *scene) { s.lists(state.ProviderFault{}, "10.9.9.9") }, "warning dns_records_foreign shop.test leads to 10.9.9.9 and not to the cluster"},
		{keptRecords, func(s *scene) { s.lists(state.ProviderFault{}, "10.0.0.1", "10.9.9.9") }, "warning dns_records_foreign shop.test also leads to 10.9.9.9"},
		{floatingOne, func(*scene) {}, ""},
		{floatingOne, unable("id-n1"), ""},
		{floatingOne, unable("id-n1", "id-n2", "id-n3"), "critical floating_address_failing the floating address 10.0.0.50 of shop.test is not assigned to any node that can serve clients: on n1, no interface"},
		{floatingOne, func(s *scene) { s.floats(state.Address{Floating: &state.Floating{Systems: []string{"other"}}}) }, "an admin has not allowed it"},
		{floatingOne, func(s *scene) {
			s.reports("id-n3", state.Obstacle{Kind: state.ObstacleAddressTaken, Host: floatingIP, Detail: "02:00:00:00:00:09"})
		}, "02:00:00:00:00:09 answers for that address"},
		{floatingOne, func(s *scene) { s.floats(state.Address{Node: "id-n2", Routed: "id-n3", Floating: hook, Fault: down}) }, "warning floating_address_failing"},
		{floatingOne, func(s *scene) { s.floats(state.Address{Node: "id-n2", Floating: hook, Fault: down}) }, "critical floating_address_failing"},
	} {
		s, got := steered(t, test.ingress), ""
		test.happens(s)
		for _, p := range SteeringProblems(s.S, "default", s.S.Systems.At("default").Ingresses()[0]) {
			got += fmt.Sprint(p.Severity, " ", p.Code, " ", p.Message)
		}
		if !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%q, want %q", got, test.want)
		}
	}
}

func TestOneRefusalIsOneCause(t *testing.T) {
	t.Parallel()
	const second = "www." + publishedHost
	for reason, want := range map[string]string{"the key is wrong": "dns_update_failing dns_update_failing<dns_update_failing", "no zone": "dns_update_failing dns_update_failing"} {
		s := newScene(t, publishedOnN1("", keptRecords)+fmt.Sprintf("ingress %q {\n service = \"web\"\n tls = \"off\"\n%s}\n", second, keptRecords))
		s.lists(state.ProviderFault{Reason: "the key is wrong"})
		s.Must(state.RecordDNS{Host: second, Records: state.DNSRecords{Fault: state.ProviderFault{Reason: reason}}})
		if got := chains(s.problems()); got != want {
			t.Errorf("when the second says %q: %s, want %s", reason, got, want)
		}
	}
}

func TestForecastFollowsSteering(t *testing.T) {
	t.Parallel()
	const down, drain, quorum, noQuorum = false, true, true, false
	for _, test := range []struct {
		ingress         string
		drained, quorum bool
		want            string
	}{
		{keptRecords, down, quorum, "the DNS records of shop.test would stop pointing to n3; some clients would still try the old address first for up to 1m"},
		{keptRecords, down, noQuorum, "some clients of shop.test would get no answer"},
		{keptRecords, drain, quorum, ""},
		{floatingOne, down, quorum, "the floating address 10.0.0.50 of shop.test would move from n3 to n1"},
		{floatingOne, down, noQuorum, "clients could no longer reach shop.test"},
		{floatingOne, drain, quorum, "the floating address 10.0.0.50 of shop.test would move from n3 to n1"},
	} {
		s := steered(t, test.ingress)
		then := plan.WithNodes(s.S, func(n state.Node) state.Node { n.Down, n.Draining = !test.drained, test.drained; return n }, "id-n3")
		if test.quorum {
			then = serving.Steered(then)
		}
		if got := strings.Join(ForecastHosts(s.S, then, diff.Plan{System: "default"}), "\n"); !strings.HasPrefix(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%+v: %q", test, got)
		}
	}
}
