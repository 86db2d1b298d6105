package certificates

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/acmetest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Pebble's paths begin so.
const (
	orderPath         = "/my-order/"
	authorizationPath = "/authZ/"
	challengePath     = "/chalZ/"
	finalizePath      = "/finalize-order/"
	certificatePath   = "/certZ/"
)

// answerNotFound answers as Let's Encrypt does from a replica that lags.
func answerNotFound(out http.ResponseWriter) {
	out.Header().Set("Content-Type", "application/problem+json")
	out.WriteHeader(http.StatusNotFound)
	fmt.Fprint(out, `{"type": "urn:ietf:params:acme:error:malformed", "detail": "not found", "status": 404}`)
}

// hide has the CA answer 404 to the requests for which isHidden is true.
func (w *world) hide(isHidden func(path string) bool) {
	w.ca.Intercept(func(out http.ResponseWriter, r *http.Request, pebble http.Handler) {
		if isHidden(r.URL.Path) {
			answerNotFound(out)
			return
		}
		pebble.ServeHTTP(out, r)
	})
}

func (w *world) wantNoFailedAttempt() {
	w.t.Helper()
	w.locked(func() {
		if strings.Contains(w.events, "no new certificate") {
			w.t.Errorf("an attempt has failed:\n%s", w.events)
		}
	})
}

func TestOrderOutlastsALaggingCA(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{orderPath, authorizationPath, challengePath, finalizePath, certificatePath} {
		t.Run(strings.Trim(prefix, "/"), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, acmetest.Config{})
			var requests atomic.Int32
			w.hide(func(path string) bool { // the fourth request is a poll of something that the CA has shown before
				return strings.HasPrefix(path, prefix) && slices.Contains([]int32{1, 2, 4}, requests.Add(1))
			})
			w.deploy(shopIngress)
			w.served(shop, "")
			w.wantOrders(1)
			w.wantNoFailedAttempt()
			if requests.Load() < 3 {
				t.Errorf("the CA got %d requests below %s", requests.Load(), prefix)
			}
		})
	}
}

func TestOrderOutlastsAnOutdatedStatus(t *testing.T) {
	t.Parallel()
	w := newWorld(t, acmetest.Config{})
	var finalizations atomic.Int32
	w.ca.Intercept(func(out http.ResponseWriter, r *http.Request, pebble http.Handler) {
		answer := httptest.NewRecorder()
		pebble.ServeHTTP(answer, r)
		body := answer.Body.String()
		switch path := r.URL.Path; {
		case strings.HasPrefix(path, finalizePath):
			finalizations.Add(1)
		case strings.HasPrefix(path, orderPath) && finalizations.Load() == 1:
			body = strings.Replace(body, `"valid"`, `"ready"`, 1)
		}
		for name, values := range answer.Header() {
			out.Header()[name] = values
		}
		out.WriteHeader(answer.Code)
		fmt.Fprint(out, body)
	})
	w.deploy(shopIngress)
	w.served(shop, "")
	w.wantOrders(1)
	w.wantNoFailedAttempt()
	if finalizations.Load() < 2 {
		t.Error("the outdated status did not lead to a second finalization")
	}
}

func TestIssuedCertificateOutlastsALongLag(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{orderPath, certificatePath} {
		t.Run(strings.Trim(prefix, "/"), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, acmetest.Config{})
			w.nodes[manager].lagTimeout = time.Millisecond
			var finalized, caughtUp atomic.Bool
			w.hide(func(path string) bool {
				finalized.CompareAndSwap(false, strings.HasPrefix(path, finalizePath))
				return finalized.Load() && !caughtUp.Load() && strings.HasPrefix(path, prefix)
			})
			w.deploy(shopIngress)
			for failures := 1; failures <= 2; failures++ {
				w.await(shop, func(c state.Certificate) bool { return int(c.Failure.Count) >= failures })
				caughtUp.Store(failures == 2)
				w.must(w.renew())
			}
			w.served(shop, "")
			w.wantOrders(1)
		})
	}
}

func TestLostOrderIsGivenUp(t *testing.T) {
	t.Parallel()
	w := newWorld(t, acmetest.Config{})
	w.nodes[manager].lagTimeout = time.Millisecond
	w.hide(func(path string) bool { return strings.HasPrefix(path, certificatePath) && w.ca.Orders() == 1 })
	w.deploy(shopIngress)
	w.awaitProblem(notDownloadedPrefix)
	w.edit(func(s *state.State) { // a day passes
		c := s.Certificates.At(shop)
		c.Failure.Since = c.Failure.Since.Add(-downloadRetryPeriod)
		s.Certificates = s.Certificates.Set(shop, c)
	})
	w.must(w.renew())
	w.await(shop, func(c state.Certificate) bool { return c.Order.URL == "" })
	w.must(w.renew())
	w.served(shop, "")
	w.wantOrders(2)
}
