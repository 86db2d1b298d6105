package health

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestProblemsOfAProxy(t *testing.T) {
	for _, c := range []struct {
		proxy Proxy
		want  Code
	}{
		{Proxy{Crashes: 2}, ""},
		{Proxy{Crashes: 3, Fault: "it does not answer"}, ProxyFailing},
		{Proxy{Fault: "no space left on device"}, ProxyFailing},
		{Proxy{Unbound: map[string]string{"80/tcp": "in use"}}, IngressPortTaken},
	} {
		e := problemChecker{seen: Observations{Proxies: map[string]Proxy{"id": c.proxy}}}
		e.checkProxy(state.Node{ID: "id"})
		var got Code
		for _, p := range e.problems {
			got += p.Code
		}
		if got != c.want {
			t.Errorf("%+v: %v", c.proxy, e.problems)
		}
	}
}
