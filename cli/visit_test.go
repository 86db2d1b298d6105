package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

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
