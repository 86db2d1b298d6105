package routing_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func shopWith(options string) string {
	return modeltest.Service("web", `port "http" {}`) + "ingress \"shop.test\" {\nservice = \"web\"\n" + options + "\n}\n"
}

func TestAnEarlierProxyServesNoGuardedSite(t *testing.T) {
	t.Parallel()
	for options, paths := range map[string]int{"compress = true": 1, `forward_auth = "web/verify"`: 0, `path "/a" { text_prefix = true }`: 0} {
		site := routing.Sites(running(t, shopWith(options)).S, thisNode, nil)[0]
		text, err := json.Marshal(site)
		var earlier struct{ Paths []any }
		var again routing.Site
		if err != nil || json.Unmarshal(text, &earlier) != nil || json.Unmarshal(text, &again) != nil || len(earlier.Paths) != paths || !reflect.DeepEqual(site, again) {
			t.Errorf("%s: %s, %v", options, text, err)
		}
	}
}

func TestANodeWithdrawsAnUpstream(t *testing.T) {
	t.Parallel()
	c := running(t, shopWith(""))
	c.Announce(state.AttrAllows, "upstream:nas.test", "n1", "n2", "n3")
	c.Run(shopWith(`path "/nas" { upstream = "http://nas.test" }`))
	c.Announce(state.AttrAllows, state.None, "n1")
	if !routing.Sites(c.S, thisNode, nil)[0].Paths[0].Forbidden || routing.Sites(c.S, "id-n2", nil)[0].Paths[0].Forbidden {
		t.Error("each node decides for itself")
	}
	c.Must(state.SetPreview{System: "default", Preview: state.Preview{CopyOf: "shop"}, Intent: c.S.Systems.At("default").Intent})
	if !routing.Sites(c.S, "id-n2", nil)[0].Paths[0].Forbidden {
		t.Error("a copy forwards requests to the outside")
	}
}

func TestHairpins(t *testing.T) {
	t.Parallel()
	hosts := running(t, shopWith("")).S.Nodes
	own, other := hosts.At(thisNode).Host, hosts.At("id-n2").Host
	router, direct := state.Arrival{Elsewhere: true}, state.Arrival{Nodes: map[string]string{other: "id-n2"}}
	for _, tc := range []struct {
		options string
		arrival state.Arrival
		want    string
	}{
		{"", router, own}, {"", direct, ""}, {"", state.Arrival{}, ""}, {`nodes = ["n2"]`, router, other},
		{`trusted_proxies = ["192.0.2.1"]`, router, ""}, {"hairpin = false", router, ""}, {"hairpin = true", direct, own},
	} {
		c, got := running(t, shopWith(tc.options)), ""
		c.Must(state.RecordArrival{Host: "shop.test", Arrival: tc.arrival})
		for _, name := range routing.Build(c.S, routing.Local{Node: thisNode}, routing.Table{}).Hairpins {
			if got = name.Address.String(); fmt.Sprint(name.In("default"), name.In("other")) != "[shop.test] []" {
				t.Errorf("%+v is not for its system alone", name)
			}
		}
		if got != tc.want {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}

func TestHeadersGetTheirSecrets(t *testing.T) {
	t.Parallel()
	c := running(t, shopWith(""))
	c.Must(state.SetSecret{System: "default", Name: "token", Version: state.SecretVersion{Number: 1, Box: []byte("box")}})
	c.Run(shopWith(`request_headers = { Authorization = "Bearer ${secret.token}" }`))
	if len(state.UnsealedIngressSecrets(c.S)) == 0 {
		t.Error("no node gets the secret")
	}
	for _, x := range []struct {
		secret []byte
		want   string // empty if the path must be unavailable
	}{{[]byte("hush\n"), "Bearer hush"}, {nil, ""}, {[]byte("two\nlines"), ""}} {
		path := routing.Sites(c.S, thisNode, func(_, _ string) []byte { return x.secret })[0].Paths[0]
		if got := path.RequestHeaders["Authorization"]; got != x.want || (len(path.Backends) == 0) != (x.want == "") {
			t.Errorf("with %q: %q, to %v", x.secret, got, path.Backends)
		}
	}
}
