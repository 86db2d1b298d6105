package process

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// strictSite answers only under its host and by HTTPS, as Django does in production.
func strictSite(t *testing.T) activate.Spec {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "shop.test" || r.Header.Get("X-Forwarded-Proto") != "https" {
			w.WriteHeader(http.StatusBadRequest)
		} else if r.URL.Path == "/käse" {
			w.WriteHeader(http.StatusTeapot)
		}
	}))
	t.Cleanup(server.Close)
	return activate.Spec{Ports: map[string]int{"http": server.Listener.Addr().(*net.TCPAddr).Port}}
}

func TestHostOfAProbe(t *testing.T) {
	t.Parallel()
	spec, published := strictSite(t), &state.Visit{Host: "shop.test", HTTPS: true}
	for name, c := range map[string]struct {
		health activate.Health
		want   string // in the error; "": healthy
	}{
		"not published":        {want: "400"},
		"published":            {health: activate.Health{Visit: published}},
		"under another host":   {health: activate.Health{Visit: &state.Visit{Host: "blog.test"}}, want: "GET http://blog.test/: 400"},
		"written":              {health: activate.Health{Host: "shop.test", Headers: map[string]string{"X-Forwarded-Proto": "https"}}},
		"written, and no more": {health: activate.Health{Host: "shop.test", Visit: published}, want: "400"},
	} {
		c.health.HTTP, spec.Health = "/", &c.health
		if err := probeHTTP(t.Context(), spec, "http"); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestVisit(t *testing.T) {
	t.Parallel()
	spec, v := strictSite(t), state.Visit{Port: "http", Host: "shop.test", Path: "/käse", HTTPS: true}
	if status, err := probeLikeIngress(t.Context(), spec, v, true); status != http.StatusTeapot || err != nil {
		t.Errorf("%d, %v", status, err)
	}
	spec.Host = "127.0.0.2" // the site listens on 127.0.0.1 only
	if _, err := probeLikeIngress(t.Context(), spec, v, false); !errors.As(err, &activate.UnreachableError{}) {
		t.Errorf("at another address: %v", err)
	}
}
