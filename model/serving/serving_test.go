package serving_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const shop = "shop.test"

func site(service, more string) string {
	return modeltest.Service(service, `port "http" {}`) + fmt.Sprintf("ingress %q {\n service = %q\n%s\n}\n", shop, service, more)
}

func newCluster(t *testing.T) *modeltest.Cluster {
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	return c
}

func certify(c *modeltest.Cluster, chain string, life time.Duration) {
	record := c.S.Certificates.At(shop)
	record.Host, record.Issued = shop, state.IssuedCertificate{Chain: chain, NotAfter: modeltest.Epoch.Add(life)}
	c.Must(state.RecordCertificate{Certificate: record})
}

func TestNodes(t *testing.T) {
	t.Parallel()
	const off, secure = `tls = "off"`, ""
	for _, test := range []struct {
		tls      string
		obstacle state.Obstacle
		hinders  bool
	}{
		{off, state.Obstacle{Kind: state.ObstacleHTTPPort}, true},
		{off, state.Obstacle{Kind: state.ObstacleHTTPSPort}, false},
		{secure, state.Obstacle{Kind: state.ObstacleHTTPPort}, false},
		{secure, state.Obstacle{Kind: state.ObstacleHTTPSPort}, true},
		{secure, state.Obstacle{Kind: state.ObstacleKey, Host: shop}, true},
		{secure, state.Obstacle{Kind: state.ObstacleKey, Host: "other.test"}, false},
		{off, state.Obstacle{Kind: state.ObstacleCutOff, Host: shop}, true},
		{off, state.Obstacle{Kind: state.ObstacleCutOff, Host: "other.test"}, false},
		{off, state.Obstacle{Kind: state.ObstacleProxy}, true},
		{off, state.Obstacle{Kind: "of a later release"}, false},
	} {
		c := newCluster(t)
		c.Run(site("web", test.tls))
		c.Must(state.ReportEntrance{Node: "id-n1", Entrance: state.Entrance{HTTPPort: 80, Obstacles: []state.Obstacle{test.obstacle}}})
		c.Drain("n3", true)
		in := c.S.Systems.At("default").Ingresses()[0]
		if n1 := serving.Nodes(c.S, "default", in, shop)[0]; test.tls == secure && n1.Serves() {
			t.Errorf("%+v: it serves without a certificate", test)
		}
		certify(c, "pem", time.Hour)
		got := serving.Nodes(c.S, "default", in, shop)
		if got[0].Fails() != test.hinders || got[0].Serves() == test.hinders {
			t.Errorf("%+v: %+v", test, got[0])
		}
		for _, v := range got[1:] { // n2 has not reported, and n3 is drained
			if v.Serves() || v.Fails() || v.Unknown != (v.Node == "id-n2") {
				t.Errorf("%+v: %+v", test, v)
			}
		}
	}
}

func TestPlainUntilTheFirstCertificate(t *testing.T) {
	t.Parallel()
	const off, ann, bob = "tls = \"off\"\n", "basic_auth = { ann = secret.ann }\n", "basic_auth = { bob = secret.ann }\n"
	type cluster = *modeltest.Cluster
	runs := func(attributes ...string) func(cluster) {
		return func(c cluster) {
			for _, more := range attributes {
				c.Run(site("web", more))
			}
		}
	}
	for name, test := range map[string]struct {
		happens func(cluster)
		want    state.PlainAccess
	}{
		"always HTTPS":           {runs("", `tls = "local"`), ""},
		"was plain":              {runs(off, ""), state.PlainAll},
		"through further models": {runs(off, "", `tls = "local"`), state.PlainAll},
		"the same passwords":     {runs(off+ann, ann), state.PlainAll},
		"other passwords":        {runs(off+ann, bob), state.PlainPublic},
		"passwords come later":   {runs(off, "", ann, ann+`tls = "local"`), state.PlainPublic},
		"it has its certificate": {func(c cluster) { runs(off, "")(c); certify(c, "pem", time.Hour) }, ""},
		"a kept certificate":     {func(c cluster) { certify(c, "pem", time.Hour); runs(off, "")(c) }, ""},
		"an expired one":         {func(c cluster) { certify(c, "pem", -time.Hour); runs(off, "")(c); certify(c, "pem", -time.Hour) }, state.PlainAll},
		"undeployed in between":  {func(c cluster) { runs(off)(c); c.Run(modeltest.Service("other", "")); runs("")(c) }, ""},
		"plain was never served": {func(c cluster) { runs("")(c); c.Deploy(site("next", off)); c.Deploy(site("web", "")) }, ""},
		"the former ingress":     {func(c cluster) { runs(off, "")(c); c.Deploy(site("next", off)) }, state.PlainAll},
		"out of a wildcard": {func(c cluster) {
			c.Run(strings.Replace(site("web", off), shop, "*.b.test", 1))
			runs(`hosts = ["a.b.test"]`)(c)
		}, ""},
	} {
		c := newCluster(t)
		c.Must(state.SetSecret{System: "default", Name: "ann", Version: state.SecretVersion{Number: 1, Box: []byte("box")}})
		test.happens(c)
		sys := c.S.Systems.At("default")
		if got := sys.PlainAccess(shop); got != test.want {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
		if below := sys.PlainAccess("a.b.test"); (below == state.PlainAll) != (name == "out of a wildcard") {
			t.Errorf("%s: a host below a wildcard has %q", name, below)
		}
	}
}

func TestAttribute(t *testing.T) {
	t.Parallel()
	public := []netip.Addr{netip.MustParseAddr("192.0.2.1")}
	type machines = map[string][]netip.Addr
	c := newCluster(t)
	c.Run(site("web", ""))
	for _, step := range []struct { // each begins with the record of the one before
		name      string
		addresses []netip.Addr
		local     machines
		want      string
	}{
		{"a node's own word counts less", []netip.Addr{netip.MustParseAddr("10.0.0.2")}, machines{"id-n1": {netip.MustParseAddr("10.0.0.2")}}, "[id-n2] false"},
		{"a balancer", public, machines{"id-n1": nil}, "[] true"},
		{"a second interface", public, machines{"id-n1": public}, "[id-n1] false"},
		{"its node is silent", public, machines{"id-n2": nil}, "[id-n1] false"},
		{"it has floated", public, machines{"id-n2": public}, "[id-n2] false"},
		{"it was given up", public, machines{"id-n2": nil}, "[] true"},
		{"two have it", public, machines{"id-n1": public, "id-n2": public}, "[] true"},
		{"no record", nil, nil, "[] false"},
	} {
		a := serving.Attribute(c.S, shop, step.addresses, step.local)
		if got := fmt.Sprint(serving.Entries(a), a.Elsewhere); got != step.want {
			t.Errorf("%s: %s, want %s", step.name, got, step.want)
		}
		c.Must(state.RecordArrival{Host: shop, Arrival: a})
	}
}

func TestDamper(t *testing.T) {
	t.Parallel()
	const step = 5 * time.Second
	cutOff := state.Obstacle{Kind: state.ObstacleCutOff, Host: shop}
	for name, test := range map[string]struct { // a character for each look
		before         []state.Obstacle
		seen, reported string
	}{
		"a moment":           {nil, "xx.xx.", "......"},
		"it lasts":           {nil, "xxxx..", "..xx.."},
		"it returns":         {nil, "xxx.xxx.xxx.x....", "..x...xxxxxxxxx.."},
		"an agent's restart": {[]state.Obstacle{cutOff}, "xx.", "xx."},
	} {
		d, got := serving.Resume(state.Entrance{Obstacles: test.before}), ""
		for i, look := range test.seen {
			var seen []state.Obstacle
			if look == 'x' {
				seen = append(seen, state.Obstacle{Kind: cutOff.Kind, Host: shop, Detail: fmt.Sprint(i)})
			}
			report, _ := d.Report(80, seen, modeltest.Epoch.Add(time.Duration(i)*step))
			got += string(".x"[len(report.Obstacles)])
		}
		if got != test.reported {
			t.Errorf("%s: %s, want %s", name, got, test.reported)
		}
	}
}

func TestReportsFitTheLog(t *testing.T) {
	t.Parallel()
	seen := []state.Obstacle{{Kind: state.ObstacleProxy, Detail: strings.Repeat("é\n", 500)}}
	for i := range 2 * state.MaxObstacles {
		seen = append(seen, state.Obstacle{Kind: state.ObstacleKey, Host: fmt.Sprint(i, ".test")})
	}
	c, d := newCluster(t), serving.Resume(state.Entrance{})
	d.Report(80, seen, modeltest.Epoch)
	report, _ := d.Report(80, seen, modeltest.Epoch.Add(time.Minute))
	if c.Must(state.ReportEntrance{Node: "id-n1", Entrance: report}); !report.Incomplete || report.Obstacles[0].Kind != state.ObstacleProxy {
		t.Errorf("%+v", report)
	}
	if c.Apply(state.ReportEntrance{Node: "id-n1", Entrance: state.Entrance{HTTPPort: 80, Obstacles: seen}})[0].Code != state.ErrLimit {
		t.Error("Apply takes a report of any size")
	}
}

func TestLoginOfAnotherSystem(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	for system, network := range map[string]state.Network{
		"sso":   {Shared: []string{"proxy"}, Aliases: []string{"authelia", "login.example.org"}},
		"blog":  {Shared: []string{"proxy"}},
		"apart": {Aliases: []string{"authelia"}},
	} {
		r := state.Instance{System: system, Service: "web", Network: &network}
		r.Spec.Launch.Container.Enabled = true
		s.Instances = s.Instances.Set(system, r)
	}
	networks := []string{"proxy"}
	for host, want := range map[string]string{"authelia": "sso", "web.sso.internal": "sso", "web": "", "web.apart.internal": "", "login.example.org": ""} {
		login, forbidden := serving.Outward(s, state.Node{}, "shop", networks, state.IngressPath{Auth: &state.ForwardAuth{Upstream: host + ":9091"}})
		isFound := login != nil && *login == serving.Login{System: want, Service: "web", Number: 9091}
		if isFound != (want != "") || isFound != (forbidden == "") {
			t.Errorf("%s: %+v, %q; want the one of %q", host, login, forbidden, want)
		}
	}
	if _, forbidden := serving.Outward(s, state.Node{}, "shop", networks, state.IngressPath{Upstream: "authelia:9091"}); forbidden == "" {
		t.Error("a neighbour can be published")
	}
}
