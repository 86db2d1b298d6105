package compose

import (
	"fmt"
	"strings"
	"testing"
)

func TestTraefiksLabelsBecomeAnIngress(t *testing.T) {
	t.Parallel()
	const labels = web + "    labels: {traefik.http.services.a.loadBalancer.server.port: 81, traefik.http.routers.a.middlewares: auth, traefik.http.routers.a.rule: %q}\n"
	for rule, ingresses := range map[string]int{
		"Host(`a.test`) || Host(`b.test`)": 2, "Host(`a.test`,`b.test`)": 2, "Host(`a.test`) && PathPrefix(`/api`)": 1,
		"Host(`a.test`) && !PathPrefix(`/admin`)": 0, "Host(`a.test`) && ClientIP(`10.0.0.0/8`)": 0,
	} {
		_, advice, _ := strings.Cut(load(t, fmt.Sprintf(labels, rule), nil).Translate(nil).Diagnostics[0].Hint, "Traefik's labels, write ")
		advice, _, warns := strings.Cut(advice, " That leaves out the middlewares auth")
		c := newSite(t)
		p := c.run(web + "    " + advice)
		if len(p.Ingresses) != ingresses || ingresses > 0 && (!warns || c.Instance("web").Spec.Launch.Own != "p81=81") {
			t.Errorf("%s: %q gives %+v", rule, advice, p.Ingresses)
		}
	}
}

func FuzzTraefikRule(f *testing.F) {
	f.Add("(Host(`a`) || Host(\"b\")) && PathPrefix(`/c`)")
	f.Fuzz(func(t *testing.T, rule string) {
		if hosts, paths, plain := readTraefikRule(rule); plain && (len(paths) == 0 || !strings.Contains(rule, hosts[0])) {
			t.Error(hosts, paths)
		}
	})
}
