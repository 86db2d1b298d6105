package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestVisitorWarnings(t *testing.T) {
	t.Parallel()
	now, hosts := time.Now(), []string{"shop.test"}
	for _, c := range []struct {
		in    api.Ingress
		want  string
		final bool
	}{
		{api.Ingress{Certificates: []api.Certificate{{NotAfter: now.Add(time.Hour)}}, Nodes: []api.IngressNode{{Fault: "its agent is away"}}}, "", true},
		{api.Ingress{Certificates: []api.Certificate{{Host: hosts[0]}}}, "for shop.test: the certificate is being obtained.", false},
		{api.Ingress{Certificates: []api.Certificate{{Host: hosts[0], Failure: "the CA is away"}}, Plain: hosts}, "the CA is away. Until then, its visitors stay on plain HTTP", true},
		{api.Ingress{Hosts: hosts, Nodes: []api.IngressNode{{Name: "n1", Fault: "port 80", Unbound: true}}}, "at n1: port 80", false},
	} {
		lines, final := ingressWarnings([]api.Ingress{c.in}, now)
		if got := strings.Join(lines, "\n"); final != c.final || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: %q, final: %t", c.in, got, final)
		}
	}
}
