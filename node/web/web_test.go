package web

import (
	"bufio"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/fstest"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

type transport func(*http.Request) (*http.Response, error)

func (f transport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func answering(h http.HandlerFunc) transport {
	return func(r *http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		h(w, r)
		return w.Result(), nil
	}
}

type answer struct {
	status     int
	header     http.Header
	body       io.Reader
	compressed bool
}

// serve returns a function that sends a request, "METHOD PATH [BODY]", with the token and further headers.
func serve(t *testing.T, node transport) func(request string, headers ...string) answer {
	t.Helper()
	l, err := ListenLocal(0)
	testkit.Check(t, err)
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	serving.Go(func() {
		if err := l.Serve(t.Context(), fstest.MapFS{"index.html": {}, "lib/app.js": {Data: make([]byte, minCompressedBytes)}}, node); err != nil {
			t.Error(err)
		}
	})
	base, token, _ := strings.Cut(l.URL(), "/#token=")
	return func(request string, headers ...string) answer {
		method, rest, _ := strings.Cut(request, " ")
		path, body, _ := strings.Cut(rest, " ")
		req, _ := http.NewRequestWithContext(t.Context(), method, base+path, strings.NewReader(body))
		req.Header.Set("Authorization", "Bearer "+token)
		for _, h := range headers {
			name, value, _ := strings.Cut(h, ": ")
			req.Header.Set(name, value)
		}
		req.Host = req.Header.Get("Host")
		resp, err := http.DefaultClient.Do(req)
		testkit.Check(t, err)
		t.Cleanup(func() { resp.Body.Close() })
		return answer{resp.StatusCode, resp.Header, resp.Body, resp.Uncompressed}
	}
}

func TestGuards(t *testing.T) {
	t.Parallel()
	ask := serve(t, answering(func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("the token was passed on")
		}
	}))
	for want, requests := range map[int][][]string{
		http.StatusOK: {{"GET /", "Authorization: ", "Sec-Fetch-Site: cross-site"}, {"GET /metrics"}, {"GET /v1/x", "Host: [::1]:9"},
			{"POST /v1/x", "Host: localhost:9", "Origin: http://localhost:9"}},
		http.StatusUnauthorized: {{"GET /v1/x", "Authorization: "}, {"GET /metrics", "Authorization: Bearer wrong"}},
		http.StatusForbidden: {{"GET /", "Host: other.test"}, {"GET /v1/x", "Host: localhost.other.test"}, {"GET /v1/x", "Origin: http://127.0.0.1:9"},
			{"POST /v1/x", "Origin: null"}, {"GET /v1/x", "Sec-Fetch-Site: same-site"}, {"OPTIONS /v1/x", "Origin: http://other.test"}},
		http.StatusNotFound: {{"GET /gossip"}, {"GET /v1/../gossip"}, {"GET /v1/%2e%2e/gossip"}, {"GET /lib"}, {"POST /"}},
	} {
		for _, r := range requests {
			if got := ask(r[0], r[1:]...); got.status != want || !strings.HasPrefix(got.header.Get("Content-Security-Policy"), "default-src 'none'") {
				t.Errorf("%q: %d %v, want %d", r, got.status, got.header, want)
			}
		}
	}
}

func TestDocumentsAreTaggedAndCompressed(t *testing.T) {
	t.Parallel()
	ask := serve(t, answering(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set(api.StaleHeader, r.URL.RawQuery)
		_, _ = w.Write(make([]byte, minCompressedBytes))
	}))
	for _, request := range []string{"GET /lib/app.js", "GET /v1/x"} {
		first := ask(request)
		if body, err := io.ReadAll(first.body); err != nil || len(body) != minCompressedBytes || !first.compressed {
			t.Errorf("%s: %d bytes, %v, %+v", request, len(body), err, first)
		}
		cached := "If-None-Match: " + first.header.Get("ETag")
		if same, stale := ask(request, cached), ask("GET /v1/x?stale", cached); same.status != http.StatusNotModified || stale.status != http.StatusOK {
			t.Errorf("%s: %d if unchanged, %d if stale", request, same.status, stale.status)
		}
		if ask(request, "Accept-Encoding: br, gzip; q=0").header.Get("Content-Encoding") != "" {
			t.Errorf("%s: compressed for a client that refuses gzip", request)
		}
	}
}

func TestStreamsAreNotBuffered(t *testing.T) {
	t.Parallel()
	lines, node := io.Pipe()
	defer node.Close()
	got := serve(t, func(*http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/x-ndjson"}}, Body: lines}, nil
	})("GET /v1/events")
	_, _ = io.WriteString(node, "{}\n")
	if line, err := bufio.NewReader(got.body).ReadString('\n'); line != "{}\n" || !got.compressed {
		t.Errorf("%q, %v, %+v", line, err, got)
	}
}

// A transport reads the end of a request's body concurrently with the answer, and closes its connection if that fails.
func TestRequestStaysReadableOnceTheAnswerHasBegun(t *testing.T) {
	t.Parallel()
	lines, node := io.Pipe()
	defer node.Close()
	forwarded := make(chan io.Reader, 1)
	serve(t, func(r *http.Request) (*http.Response, error) {
		forwarded <- r.Body
		return &http.Response{StatusCode: http.StatusOK, ContentLength: -1, Body: lines}, nil
	})("POST /v1/sequence {}")
	if body, err := io.ReadAll(<-forwarded); string(body) != "{}" || err != nil {
		t.Errorf("the node got %q, %v", body, err)
	}
}

func TestOnlyQueriesAreRepeated(t *testing.T) {
	t.Parallel()
	for method, want := range map[string]int{http.MethodGet: 2, http.MethodPost: 1} {
		tries := make(chan struct{}, 9)
		got := serve(t, func(*http.Request) (*http.Response, error) {
			tries <- struct{}{}
			return nil, &api.Error{Code: api.CodeUnreachable}
		})(method + " /v1/x")
		if len(tries) != want || got.status != http.StatusServiceUnavailable {
			t.Errorf("%s: %d after %d tries", method, got.status, len(tries))
		}
	}
}

func TestLocalDashboardIsPrivate(t *testing.T) {
	t.Parallel()
	tokens := map[string]bool{}
	for range 2 {
		l, err := ListenLocal(0)
		testkit.Check(t, err)
		address := l.listener.Addr().String()
		l.listener.Close()
		if !strings.HasPrefix(address, "127.0.0.1:") || len(l.token) < 20 || tokens[l.token] {
			t.Errorf("the dashboard listens on %s, with the token %q", address, l.token)
		}
		tokens[l.token] = true
	}
	ask := serve(t, answering(func(http.ResponseWriter, *http.Request) {}))
	for _, request := range []string{"GET /", "GET /v1/x"} {
		if cookie := ask(request).header.Get("Set-Cookie"); cookie != "" {
			t.Errorf("%s sets the cookie %q", request, cookie)
		}
	}
}
