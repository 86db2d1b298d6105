package visitors

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	probeTimeout      = 3 * time.Second
	quickProbeTimeout = 300 * time.Millisecond // how long a caller waits for a probe, so that a dead machine does not delay the status; a later result is cached
	probeCacheTTL     = 2 * time.Second        // how long the result of a health probe is reused
)

type healthProbe struct {
	serves bool
	at     time.Time
	done   chan struct{} // closed when the running probe ends; nil if none is running
}

// ServesAlone reports whether the proxy of a node whose agent is down still serves clients, according to a cached probe of its health path.
func (w *Watch) ServesAlone(ctx context.Context, s *state.State, node string) bool {
	w.mu.Lock()
	k := cmp.Or(w.healthProbes[node], &healthProbe{})
	if w.healthProbes[node] = k; k.done == nil && time.Since(k.at) > probeCacheTTL {
		k.done, k.at = make(chan struct{}), time.Now()
		go w.runHealthProbe(context.WithoutCancel(ctx), k, ingressHTTPAddress(s, node))
	}
	done, patient := k.done, k.at.Add(quickProbeTimeout)
	w.mu.Unlock()
	if done != nil {
		wait.Until(ctx, patient, done)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return k.serves
}

// AnswersNow reports whether a node's ingress passes its health check. The timeout is short, so that a dead machine does not delay a failover.
func AnswersNow(ctx context.Context, s *state.State, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, quickProbeTimeout)
	defer cancel()
	return getHealthStatus(ctx, ingressHTTPAddress(s, node)) == routing.EntranceOpen
}

func ingressHTTPAddress(s *state.State, node string) string {
	return net.JoinHostPort(s.Nodes.At(node).Host, strconv.Itoa(cmp.Or(s.Entrances.At(node).HTTPPort, state.HTTPPort)))
}

func (w *Watch) runHealthProbe(ctx context.Context, k *healthProbe, address string) {
	verdict := getHealthStatus(ctx, address)
	w.mu.Lock()
	defer w.mu.Unlock()
	close(k.done)
	k.serves, k.at, k.done = verdict == routing.EntranceOpen || verdict == routing.EntranceDrained, time.Now(), nil
}

// getHealthStatus requests the health path of the ingress at address. It returns "" if there is no response.
func getHealthStatus(ctx context.Context, address string) routing.Entrance {
	return routing.Entrance(httpGetBody(ctx, address, routing.HealthPath))
}

func httpGetBody(ctx context.Context, address, path string) string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		return ""
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	const longest = 256
	body, _ := io.ReadAll(io.LimitReader(response.Body, longest))
	return strings.TrimSpace(string(body))
}
