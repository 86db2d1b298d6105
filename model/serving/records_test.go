package serving_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	plainHTTP = "tls = \"off\"\n"
	byHook    = "dns {\n provider = \"hook\"\n hook = \"zone\"\n%s\n}\n"
	floats    = "10.0.0.50"
	asksForIt = "floating_addresses = [\"" + floats + "\"]\n"
)

type cluster = *modeltest.Cluster

// published returns a cluster that runs a site, and whose nodes have reported no obstacle.
func published(t *testing.T, ingress string) cluster {
	c := newCluster(t)
	c.Run(site("web", ingress))
	for _, name := range []string{"n1", "n2", "n3"} {
		meets(name)(c)
	}
	return c
}

func meets(name string, obstacles ...state.Obstacle) func(cluster) {
	return func(c cluster) {
		c.Must(state.ReportEntrance{Node: "id-" + name, Entrance: state.Entrance{HTTPPort: 80, Obstacles: obstacles}})
	}
}

func each(f func(cluster, string), names ...string) func(cluster) {
	return func(c cluster) {
		for _, name := range names {
			f(c, name)
		}
	}
}

func all(steps ...func(cluster)) func(cluster) {
	return func(c cluster) {
		for _, step := range steps {
			step(c)
		}
	}
}

func dies(names ...string) func(cluster) { return each(cluster.Down, names...) }

func drains(names ...string) func(cluster) {
	return each(func(c cluster, name string) { c.Drain(name, true) }, names...)
}

func edits(name string, change func(*state.Node)) func(cluster) {
	return func(c cluster) {
		n := c.S.Nodes.At("id-" + name)
		change(&n)
		c.S.Nodes = c.S.Nodes.Set(n.ID, n)
	}
}

func sets(a state.Address) func(cluster) {
	return func(c cluster) {
		a.Revision = c.S.Addresses.At(a.IP).Revision
		c.Must(state.SetAddress{Address: a})
	}
}

func lists(own map[string]string, live ...string) func(cluster) {
	return func(c cluster) {
		c.Must(state.RecordDNS{Host: shop, Records: state.DNSRecords{Revision: c.S.DNSRecords.At(shop).Revision, Own: own, Live: live}})
	}
}

func TestCandidates(t *testing.T) {
	t.Parallel()
	usual := plainHTTP + fmt.Sprintf(byHook, "")
	isWorker := edits("n3", func(n *state.Node) { n.Server = false })
	isPublic := edits("n1", func(n *state.Node) { n.Host = "203.0.113.1" })
	floatsOnN1 := sets(state.Address{IP: floats, Node: "id-n1", Floating: &state.Floating{}})
	silent := func(c cluster) { c.Must(state.ReportEntrance{Node: "id-n2"}) }
	for name, test := range map[string]struct {
		ingress string
		happens func(cluster)
		want    string
	}{
		"all serve":                 {usual, all(), "10.0.0.1 10.0.0.2 10.0.0.3"},
		"chosen nodes":              {usual + `nodes = ["n2"]`, all(), "10.0.0.2"},
		"a death and a drain":       {usual, all(dies("n2"), drains("n3")), "10.0.0.1"},
		"a taken port":              {usual, meets("n2", state.Obstacle{Kind: state.ObstacleHTTPPort}), "10.0.0.1 10.0.0.3"},
		"only a drained one lives":  {usual, all(dies("n1", "n2"), drains("n3")), "10.0.0.3"},
		"nobody lives":              {usual, dies("n1", "n2", "n3"), ""},
		"no report yet":             {usual, silent, "10.0.0.1 10.0.0.3"},
		"no report, but a record":   {usual, all(silent, lists(nil, "10.0.0.2")), "10.0.0.1 10.0.0.2 10.0.0.3"},
		"a worker":                  {usual, isWorker, "10.0.0.1 10.0.0.2"},
		"an allowed worker":         {usual, all(isWorker, sets(state.Address{IP: "10.9.0.3", Node: "id-n3"})), "10.0.0.1 10.0.0.2 10.9.0.3"},
		"public beside private":     {usual, isPublic, "203.0.113.1"},
		"the public one is dead":    {usual, all(isPublic, dies("n1")), ""},
		"behind NAT, with IPv6":     {usual, all(sets(state.Address{IP: "203.0.113.2", Node: "id-n2"}), sets(state.Address{IP: "2001:db8::2", Node: "id-n2"})), "2001:db8::2 203.0.113.2"},
		"a name, and loopback":      {usual, all(edits("n1", func(n *state.Node) { n.Host = "n1.lan" }), edits("n2", func(n *state.Node) { n.Host = "127.0.0.1" })), "10.0.0.3"},
		"the certificate is first":  {fmt.Sprintf(byHook, ""), all(), ""},
		"the CA must visit":         {fmt.Sprintf(byHook, "challenge = false"), drains("n3"), "10.0.0.1 10.0.0.2"},
		"a floating one":            {usual + asksForIt, floatsOnN1, floats},
		"a stranger has it":         {usual + asksForIt, all(floatsOnN1, meets("n1", state.Obstacle{Kind: state.ObstacleAddressTaken, Host: floats})), ""},
		"it is in no network":       {usual + asksForIt, all(floatsOnN1, meets("n1", state.Obstacle{Kind: state.ObstacleAddress, Host: floats})), ""},
		"another system's floating": {usual + asksForIt, sets(state.Address{IP: floats, Node: "id-n1", Floating: &state.Floating{Systems: []string{"other"}}}), ""},
	} {
		c := published(t, test.ingress)
		test.happens(c)
		if got := strings.Join(state.SortedKeys(serving.KeptHosts(c.S)[0].Candidates(c.S, c.S.DNSRecords.At(shop).Live)), " "); got != test.want {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
	}
}

// TestChangesKeepTheirPromises has each write fail at random, while the wanted addresses change.
func TestChangesKeepTheirPromises(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 1))
	some := func(values ...string) map[string]string {
		chosen := map[string]string{}
		for _, value := range values {
			if random.IntN(2) == 0 {
				chosen[value] = ""
			}
		}
		return chosen
	}
	ours := []string{"10.0.0.1", "10.0.0.2", "2001:db8::3"}
	for range 2000 {
		own, foreign := some(ours...), state.SortedKeys(some("192.0.2.9"))
		began, wanted := len(own), some(ours...)
		for round := range 8 {
			failing := round < 5
			if failing {
				wanted = some(ours...)
			}
			change := serving.NextChange(own, foreign, wanted)
			for _, value := range slices.Concat(change.Delete, change.Add) {
				if failing && random.IntN(3) == 0 {
					break
				}
				if delete(own, value); slices.Contains(change.Add, value) {
					own[value] = ""
				}
				if slices.Contains(foreign, value) || len(own) == 0 || began == 0 && len(foreign) > 0 {
					t.Fatalf("%+v leaves %v beside %v", change, own, foreign)
				}
			}
		}
		if hindered := len(wanted) == 0 || began == 0 && len(foreign) > 0; !hindered && !maps.Equal(own, wanted) {
			t.Fatalf("it ends with %v, want %v", own, wanted)
		}
	}
}

func TestTenure(t *testing.T) {
	t.Parallel()
	const step, flapper, steady = 5 * time.Second, "10.0.0.1", "10.0.0.2"
	for name, test := range map[string]struct{ flapper, steady, published, remembered string }{ // a character for each step
		"it returns after a while":    {"x.xxxxx", "xxxxxxx", "x....xx", "xxx..xx"},
		"and later each time":         {"x.xxxx.xxxxxxx", "xxxxxxxxxxxxxx", "x....x.......x", "xxx..xxx.....x"},
		"only if it lasts":            {"x.xx.xx.xx", "xxxxxxxxxx", "x.........", "xxx......."},
		"at once if it is the last":   {"x.xx", "xx.x", "x.xx", "xxxx"},
		"the last one is never taken": {"xx..", "x...", "xxxx", "xxxx"},
	} {
		var tenure serving.Tenure
		var published, remembered string
		live, own := map[string]string{}, map[string]string{}
		for i := range test.flapper {
			now, candidates := modeltest.Epoch.Add(time.Duration(i)*step), map[string]string{flapper: "id-n1", steady: "id-n2"}
			maps.DeleteFunc(candidates, func(value, _ string) bool {
				return map[string]string{flapper: test.flapper, steady: test.steady}[value][i] != 'x'
			})
			if wanted, _ := tenure.Choose(candidates, state.SortedKeys(live), now); len(wanted) > 0 {
				tenure.Withdrew(serving.NextChange(live, nil, wanted).Delete, now)
				live = wanted
			}
			own, _ = tenure.Own(own, live, 2*step, now)
			mark := func(values map[string]string) string {
				_, has := values[flapper]
				return map[bool]string{true: "x", false: "."}[has]
			}
			published, remembered = published+mark(live), remembered+mark(own)
		}
		if published != test.published || remembered != test.remembered {
			t.Errorf("%s: %s and %s, want %s and %s", name, published, remembered, test.published, test.remembered)
		}
	}
}

func TestFloatingAddressIsOnProbation(t *testing.T) {
	t.Parallel()
	var tenure serving.Tenure
	working, candidates := []string{"10.0.0.1"}, map[string]string{floats: ""}
	wanted, wake := tenure.Choose(candidates, working, modeltest.Epoch)
	if len(wanted) > 0 || wake.IsZero() {
		t.Fatalf("it replaces working records at once: %v, until %v", wanted, wake)
	}
	tenure.Choose(nil, working, wake.Add(-time.Second)) // its holder reports an obstacle
	if wanted, wake = tenure.Choose(candidates, working, wake); len(wanted) > 0 {
		t.Errorf("an obstacle has not begun the wait anew: %v", wanted)
	}
	if wanted, _ = tenure.Choose(candidates, working, wake); len(wanted) != 1 {
		t.Errorf("after the wait: %v", wanted)
	}
	if wanted, _ = new(serving.Tenure).Choose(candidates, nil, modeltest.Epoch); len(wanted) != 1 {
		t.Errorf("a host without records waits: %v", wanted)
	}
}

func TestAliasOfAKeptHostIsNoProblem(t *testing.T) {
	t.Parallel()
	c := published(t, plainHTTP+fmt.Sprintf(byHook, ""))
	k := serving.KeptHosts(c.S)[0]
	k.Host = "www." + shop
	for target, want := range map[string]bool{shop: true, "elsewhere.example.org": false} {
		c.S.DNSRecords = c.S.DNSRecords.Set(k.Host, state.DNSRecords{Live: []string{target}})
		if k.FollowsKeptHost(c.S) != want {
			t.Errorf("a CNAME to %s: want %v", target, want)
		}
	}
}

func TestManyNodesGetFewRecords(t *testing.T) {
	t.Parallel()
	candidates := map[string]string{"2001:db8::1": "id-n1"}
	for i := range 100 {
		candidates[fmt.Sprint("10.0.1.", i)] = fmt.Sprint("id-n", i)
	}
	wanted, _ := new(serving.Tenure).Choose(candidates, []string{"10.0.1.99"}, modeltest.Epoch)
	if _, stays := wanted["10.0.1.99"]; len(wanted) != 9 || !stays {
		t.Error(wanted)
	}
}

func TestWhyStay(t *testing.T) {
	t.Parallel()
	usual, both := plainHTTP+fmt.Sprintf(byHook, ""), map[string]string{"10.0.0.1": "id-n1", "10.0.0.2": "id-n2"}
	for name, test := range map[string]struct {
		ingress string
		happens func(cluster)
		want    string
	}{
		"still published":         {usual, lists(both, "10.0.0.1", "10.0.0.2"), "the DNS records of shop.test still point to the node"},
		"withdrawn":               {usual, lists(both, "10.0.0.2"), "DNS resolvers may still cache the node's address for shop.test, for up to 1m"},
		"forgotten":               {usual, lists(map[string]string{"10.0.0.2": "id-n2"}, "10.0.0.2"), ""},
		"nobody else":             {usual + `nodes = ["n1"]`, lists(both, "10.0.0.1"), ""},
		"it has the address":      {plainHTTP + asksForIt, sets(state.Address{IP: floats, Node: "id-n1", Floating: &state.Floating{}}), "the floating address 10.0.0.50 still points to the node"},
		"the hook has yet to run": {plainHTTP + asksForIt, sets(state.Address{IP: floats, Node: "id-n2", Routed: "id-n1", Floating: &state.Floating{Hook: []string{"/h"}}}), "the floating address 10.0.0.50 still points to the node"},
	} {
		c := published(t, test.ingress)
		all(test.happens, drains("n1"))(c)
		if got := serving.WhyStay(c.S, "id-n1"); got != test.want {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
	}
}

func TestEachFamilyKeepsAPublicAddress(t *testing.T) {
	t.Parallel()
	c := published(t, plainHTTP+fmt.Sprintf(byHook, ""))
	k := serving.KeptHosts(c.S)[0]
	wantIrreplaceable := func(want string) {
		t.Helper()
		if got := k.Irreplaceable(c.S, strings.Fields("10.9.9.9 192.0.2.9 2001:db8::9 old.example")); strings.Join(got, " ") != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	wantIrreplaceable("192.0.2.9 2001:db8::9 old.example")
	edits("n1", func(n *state.Node) { n.Host = "192.0.2.1" })(c)
	wantIrreplaceable("2001:db8::9")
	c.Must(state.SetAddress{Address: state.Address{IP: "2001:db8::1", Node: "id-n1"}})
	wantIrreplaceable("")

	halfDone := map[string]string{"192.0.2.9": "", "2001:db8::9": "", "2001:db8::1": "id-n1"}
	if change := serving.NextChange(halfDone, nil, k.Eligible(c.S)); !slices.Equal(change.Delete, []string{"2001:db8::9"}) {
		t.Errorf("while the new A record is refused: %+v", change)
	}
}
