package certificates

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

func TestVisitFollowsOnlyTheRedirectToHTTPS(t *testing.T) {
	t.Parallel()
	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "answer") }))
	defer secure.Close()
	for origin, want := range map[string]probeResult{shop: probeCorrectResponse, shop + ":443": probeCorrectResponse, shop + ":8443": probeWrongResponse, "other.test": probeWrongResponse} {
		plain := httptest.NewServer(http.RedirectHandler("https://"+origin+routing.ChallengePath+"token", http.StatusMovedPermanently))
		defer plain.Close()
		j := hostCertificateJob{host: shop, Manager: &Manager{cfg: Config{Dial: func(_ context.Context, network, to string) (net.Conn, error) {
			if to == balancerIP.String()+":80" {
				return net.Dial(network, plain.Listener.Addr().String())
			}
			return net.Dial(network, secure.Listener.Addr().String())
		}}}}
		if got := j.probeAddress(t.Context(), balancerIP, routing.Challenge{Token: "token", Answer: "answer"}); got != want {
			t.Errorf("a redirect to %s: %v, want %v", origin, got, want)
		}
	}
}
