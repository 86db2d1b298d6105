package cli

import (
	"net/http"
	"net/http/httptest"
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

func TestVisitPlace(t *testing.T) {
	t.Parallel()
	mux := http.NewServeMux()
	mux.Handle("/loop/", http.RedirectHandler("/loop/", http.StatusPermanentRedirect))
	mux.Handle("/once/", http.RedirectHandler("/login", http.StatusFound))
	server := httptest.NewTLSServer(mux)
	defer server.Close()
	const closed = "127.0.0.1:0"
	for place, want := range map[string]string{
		server.URL + "/loop": "trusted_proxies", server.URL + "/once": "", server.Listener.Addr().String(): "",
		closed: "ufw allow 0/tcp", "https://" + closed: "ufw allow 0/tcp",
	} {
		if got := probeEndpoint(t.Context(), place); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", place, got, want)
		}
	}
}

func TestAccessLineEscapesTheClientsTexts(t *testing.T) {
	t.Parallel()
	e := api.AccessEntry{Node: "n1", Client: "::1", Status: 404, Method: "GET", Host: "a.org", Path: "/\x1b[2J\n n2\u202e", ResponseBytes: 9, Seconds: 0.002}
	if got, want := formatAccessLogLine(e, painter{}), `n1 ::1 404 GET a.org/\x1b[2J\n\x20n2\u202e in=0 out=9 2.0ms`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
