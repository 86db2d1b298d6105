package proxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/net/forward"
)

const (
	controlTimeout          = 3 * time.Second
	maxControlResponseBytes = 16 << 20
)

// Stats are the counters of one proxy process since it started.
type Stats struct {
	Draining bool            `json:"draining,omitempty"`
	Forward  forward.Stats   `json:"forward"`
	Ingress  accesslog.Stats `json:"ingress"`
}

// controlHandler serves the agent's requests. A file's new content is sent in the request, so that the proxy gets updates even if the disk is full.
func (p *proxyProcess) controlHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /files/{name}", func(w http.ResponseWriter, r *http.Request) {
		content, err := io.ReadAll(r.Body)
		if err == nil {
			err = p.loadConfigFile(File(r.PathValue("name")), content)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
	})
	mux.HandleFunc("GET /stats", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(Stats{Draining: p.draining.Load(), Forward: p.forward.Stats(), Ingress: p.ingress.Stats()})
	})
	mux.HandleFunc("POST /tally", func(w http.ResponseWriter, r *http.Request) {
		var q accesslog.TallyQuery
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		_ = json.NewEncoder(w).Encode(p.ingress.Tally(q))
	})
	mux.HandleFunc("GET /cut-off", func(w http.ResponseWriter, r *http.Request) {
		if !p.draining.Load() {
			_ = json.NewEncoder(w).Encode(p.ingress.CutOff(r.Context()))
		}
	})
	return mux
}

// CutOff asks the active proxy which sites have instances that it cannot reach. running is false if no proxy runs.
func (h Home) CutOff(ctx context.Context) (obstacles []state.Obstacle, running bool, err error) {
	answers, err := h.requestAllProxies(ctx, http.MethodGet, "/cut-off", nil)
	for _, answer := range answers {
		if json.Unmarshal(answer, &obstacles) == nil {
			return obstacles, true, nil
		}
	}
	return nil, false, err
}

// Load sends a file's new content to every running proxy, and returns when all use it. Write the file first, for a proxy that starts meanwhile.
func (h Home) Load(ctx context.Context, f File, content []byte) error {
	_, err := h.requestAllProxies(ctx, http.MethodPut, "/files/"+string(f), content)
	return err
}

// Stats returns the counters of the active proxy, ignoring proxies that are draining. They are zero while no proxy runs.
func (h Home) Stats(ctx context.Context) (Stats, error) {
	answers, err := h.requestAllProxies(ctx, http.MethodGet, "/stats", nil)
	for _, answer := range answers {
		var stats Stats
		if json.Unmarshal(answer, &stats) == nil && !stats.Draining {
			return stats, nil
		}
	}
	return Stats{}, err
}

// Tally sums the recent requests of all running proxies. A proxy that fails is skipped; one that hangs causes an error.
func (h Home) Tally(ctx context.Context, q accesslog.TallyQuery) (accesslog.Tallies, error) {
	body, _ := json.Marshal(q) // cannot fail: q has only strings and numbers
	answers, err := h.requestAllProxies(ctx, http.MethodPost, "/tally", body)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, err
	}
	all := accesslog.Tallies{}
	for _, answer := range answers {
		var own accesslog.Tallies
		if json.Unmarshal(answer, &own) == nil {
			all.Merge(own, len(q.Ages), func(string) bool { return true })
		}
	}
	return all, nil
}

func (h Home) requestAllProxies(ctx context.Context, method, path string, body []byte) ([][]byte, error) {
	sockets := handoff.Controls(string(h))
	answers, errs := make([][]byte, len(sockets)), make([]error, len(sockets))
	var all sync.WaitGroup
	for i, socket := range sockets {
		all.Go(func() {
			answer, err := h.requestProxy(ctx, socket, method, path, body)
			if answers[i] = answer; err != nil && !isProxyGone(err) {
				errs[i] = fmt.Errorf("ask the proxy: %w", err)
			}
		})
	}
	all.Wait()
	return answers, errors.Join(errs...)
}

func isProxyGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)
}

func (h Home) requestProxy(ctx context.Context, socket, method, path string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, "http://proxy"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	transport := http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		dir, err := os.Open(h.path("")) // connect through /proc/self/fd, because the full path may be too long for a Unix socket
		if err != nil {
			return nil, err
		}
		defer dir.Close()
		return new(net.Dialer).DialContext(ctx, "unix", fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), socket))
	}}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(response.Body, maxControlResponseBytes))
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%.500s", bytes.TrimSpace(answer))
	}
	return answer, err
}
