package metrics

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestFetchIsBounded(t *testing.T) {
	t.Parallel()
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/moved" {
			http.Redirect(w, r, "/own", http.StatusFound)
		}
		_, _ = fmt.Fprint(w, r.URL)
	}))
	defer service.Close()
	at := netip.MustParseAddrPort(service.Listener.Addr().String())
	for path, want := range map[string]string{"/own?a=b": "/own?a=b <nil>", "/moved": "status 302", "/far-too-long": "more than 10 bytes"} {
		target := Target{Port: "http", Path: path}
		target.Instance.PerNode, target.Instance.Spec = true, state.Spec{Host: at.Addr().String(), Floating: true}
		text, err := target.Fetch(t.Context(), "", map[string]int{"http": int(at.Port())}, 10)
		if got := fmt.Sprintf("%s %v", text, err); !strings.Contains(got, want) {
			t.Errorf("%s: %s", path, got)
		}
	}
}
