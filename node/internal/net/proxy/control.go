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

	"github.com/isonomia-mesh/isonomia/internal/net/accesslog"
	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/net/forward"
)

const (
	controlTimeout = 3 * time.Second
	maxAnswer      = 16 << 20
)

// Stats are the counts of one proxy since its start.
type Stats struct {
	Draining bool            `json:"draining,omitempty"`
	Forward  forward.Stats   `json:"forward"`
	Ingress  accesslog.Stats `json:"ingress"`
}

// control answers the agent. A file's new content comes with the request, so that a proxy on a full disk still follows.
func (p *process) control() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /files/{name}", func(w http.ResponseWriter, r *http.Request) {
		content, err := io.ReadAll(r.Body)
		if err == nil {
			err = p.load(File(r.PathValue("name")), content)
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

// CutOff has the proxy that takes new connections try its ways to the instances of its sites. running is false if none runs, or one
// of an earlier release.
func (h Home) CutOff(ctx context.Context) (obstacles []state.Obstacle, running bool, err error) {
	answers, err := h.askAll(ctx, http.MethodGet, "/cut-off", nil)
	for _, answer := range answers {
		if json.Unmarshal(answer, &obstacles) == nil {
			return obstacles, true, nil
		}
	}
	if errors.Is(err, errUnknownRequest) {
		err = nil
	}
	return nil, false, err
}

var errUnknownRequest = errors.New("the proxy process runs an earlier release")

// Load returns when every running proxy goes by the new content of a file. Write the file first, for one that starts meanwhile.
func (h Home) Load(ctx context.Context, f File, content []byte) error {
	_, err := h.askAll(ctx, http.MethodPut, "/files/"+string(f), content)
	return err
}

// Stats returns those of the proxy that takes new connections. They are zero while none runs.
func (h Home) Stats(ctx context.Context) (Stats, error) {
	answers, err := h.askAll(ctx, http.MethodGet, "/stats", nil)
	for _, answer := range answers {
		var stats Stats
		if json.Unmarshal(answer, &stats) == nil && !stats.Draining {
			return stats, nil
		}
	}
	return Stats{}, err
}

// Tally returns the recent requests of all running proxies. One of an earlier release adds none; one that hangs is an error.
func (h Home) Tally(ctx context.Context, q accesslog.TallyQuery) (accesslog.Tallies, error) {
	body, _ := json.Marshal(q) // texts and numbers always encode
	answers, err := h.askAll(ctx, http.MethodPost, "/tally", body)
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

func (h Home) askAll(ctx context.Context, method, path string, body []byte) ([][]byte, error) {
	sockets := handoff.Controls(string(h))
	answers, errs := make([][]byte, len(sockets)), make([]error, len(sockets))
	var all sync.WaitGroup
	for i, socket := range sockets {
		all.Go(func() {
			answer, err := h.ask(ctx, socket, method, path, body)
			if answers[i] = answer; err != nil && !hasEnded(err) {
				errs[i] = fmt.Errorf("ask the proxy: %w", err)
			}
		})
	}
	all.Wait()
	return answers, errors.Join(errs...)
}

func hasEnded(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)
}

func (h Home) ask(ctx context.Context, socket, method, path string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, "http://proxy"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	transport := http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		dir, err := os.Open(h.path("")) // the whole path may be too long for a socket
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
	answer, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer))
	if response.StatusCode == http.StatusNotFound {
		return nil, errUnknownRequest
	}
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%.500s", bytes.TrimSpace(answer))
	}
	return answer, err
}
