package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// serving returns a client of nodes "a" and "b", which serve mux, and of "dead", which does not answer.
func serving(t *testing.T, mux *http.ServeMux) *Client {
	t.Helper()
	srv := httptest.NewServer(mux)
	t.Cleanup(srv.Close)
	c := NewClient(func(ctx context.Context, node string, _ mesh.Proto) (net.Conn, error) {
		if node == "dead" {
			return nil, mesh.ErrUnreachable
		}
		return new(net.Dialer).DialContext(ctx, "tcp", srv.Listener.Addr().String())
	})
	t.Cleanup(c.Close)
	return c
}

func TestAnswers(t *testing.T) {
	t.Parallel()
	mux := http.NewServeMux()
	mux.HandleFunc("POST /double", func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		_, _ = w.Write([]byte("[" + string(b) + "," + string(b) + "]"))
	})
	mux.HandleFunc("GET /refused", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusConflict)
		_, _ = io.WriteString(w, `{"code":"conflict","message":"not now"}`)
	})
	mux.HandleFunc("GET /broken", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "alas", http.StatusInternalServerError) })
	mux.HandleFunc("GET /large", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, MaxBody+1)) })
	c := serving(t, mux)
	if got, err := Ask(t.Context(), Call[[]byte, []byte]{Pattern: "POST /double"}, c, "a", []byte("21")); err != nil || string(got) != "[21,21]" {
		t.Error(got, err)
	}
	for path, holds := range map[string]func(error) bool{
		"/refused": func(err error) bool { return api.CodeOf(err) == api.CodeConflict },
		"/broken":  func(err error) bool { return strings.HasSuffix(err.Error(), "node a: alas") },
		"/large":   func(err error) bool { return strings.Contains(err.Error(), "too large") },
		"/unknown": func(err error) bool { return errors.Is(err, ErrNoRoute) },
	} {
		if _, err := Ask(t.Context(), Call[[]byte, []byte]{Pattern: "GET " + path}, c, "a", nil); err == nil || !holds(err) {
			t.Errorf("%s: %v", path, err)
		}
	}
	if _, err := Ask(t.Context(), Call[[]byte, []byte]{Pattern: "GET /"}, c, "", nil); !errors.Is(err, ErrNoLeader) {
		t.Errorf("no node: %v", err)
	}
	if _, err := Ask(t.Context(), Call[[]byte, []byte]{Pattern: "GET /"}, c, "dead", nil); !errors.Is(err, mesh.ErrUnreachable) {
		t.Errorf("a dead node: %v", err)
	}
}

func TestEachAsksAllAtOnce(t *testing.T) {
	t.Parallel()
	both := make(chan struct{})
	got := Each([]string{"b", "a"}, func(node string) (string, error) {
		select { // each waits for the other
		case both <- struct{}{}:
		case <-both:
		}
		if node == "a" {
			return "", io.EOF
		}
		return "of " + node, nil
	})
	if want := []Answer[string]{{"b", "of b", nil}, {"a", "", io.EOF}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
