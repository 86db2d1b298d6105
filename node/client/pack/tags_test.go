package pack

import (
	"errors"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestRegistriesAreSpared(t *testing.T) {
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	var gets atomic.Int32
	busy := make(chan string, 1) // the next Retry-After
	images := registry.New(registry.Logger(log.New(t.Output(), "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(busy) > 0 && strings.Contains(r.URL.Path, "manifests") {
			w.Header().Set("Retry-After", <-busy)
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		if r.Method == http.MethodGet && r.URL.Path != "/v2/" {
			gets.Add(1)
		}
		images.ServeHTTP(w, r)
	}))
	defer server.Close()
	at, opts := server.Listener.Addr().String()+"/web:1", PullOptions{System: "linux/amd64", Tags: t.TempDir()}
	for range 2 { // the tag moves
		ref, _ := name.ParseReference(at)
		index, _ := random.Index(10, 1, 2)
		testkit.Check(t, remote.WriteIndex(ref, index))
		p, err := PullWith(t.Context(), at, opts)
		if err != nil || p.Digest == opts.Have || LookedUp(opts.Tags, at, p.Digest).IsZero() {
			t.Fatalf("the new image is not noted: %v", err)
		}
		opts.Have = p.Digest
	}
	gets.Store(0)
	busy <- "2"
	began := time.Now()
	if _, err := PullWith(t.Context(), at, opts); !errors.Is(err, ErrUnchanged) || time.Since(began) < 2*time.Second {
		t.Errorf("after %s: %v", time.Since(began), err)
	}
	for _, later := range []string{"3600", "99999999999999999999", time.Now().Add(time.Hour).UTC().Format(http.TimeFormat)} {
		busy <- later
		if _, err := PullWith(t.Context(), at, opts); !errors.Is(err, ErrUnavailable) {
			t.Errorf("Retry-After %s: %v", later, err)
		}
	}
	if gets.Load() > 0 {
		t.Errorf("%d GET requests for an unchanged image", gets.Load())
	}
}

func TestNodesAskNoLinkLocalRegistry(t *testing.T) {
	t.Parallel()
	for address, allowed := range map[string]bool{"192.0.2.1:443": true, "127.0.0.1:5000": true, "169.254.0.7:80": false, "[::ffff:169.254.0.7]:80": false, "[fe80::1%eth0]:80": false} {
		if err := refuseLinkLocal("tcp", address, nil); (err == nil) != allowed {
			t.Errorf("%s: %v", address, err)
		}
	}
}
