package metrics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"

	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
)

// Fetch scrapes an instance on this node. own has the ports of its process, and dataDir is the node's data directory. It requests only the configured
// path, and follows no redirect.
func (t *Target) Fetch(ctx context.Context, dataDir string, own map[string]int, limit int64) ([]byte, error) {
	port := t.Instance.Spec.Ports[t.Port]
	if t.needsDirectScrape() {
		port = own[t.Port]
	}
	if port == 0 {
		return nil, errors.New("the service's process is not running")
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(t.Instance.Spec.Host, strconv.Itoa(port))+t.Path, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", TextFormat)
	transport := &http.Transport{DisableKeepAlives: true}
	if s := t.Instance.Spec; s.Launch.Container.HasGateway() {
		entry := handoff.Entry{Instances: []string{t.Instance.Key}, Port: uint16(cmp.Or(s.Launch.OwnPorts()[t.Port], s.Ports[t.Port]))}
		transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
			return handoff.Enter(handoff.Dir(dataDir), entry)
		}
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the metrics endpoint responded with status %d", resp.StatusCode)
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if int64(len(text)) > limit {
		return nil, fmt.Errorf("the response of the metrics endpoint has more than %d bytes", limit)
	}
	return text, err
}

// TextFormat is the media type of what Fetch returns.
const TextFormat = "text/plain; version=0.0.4; charset=utf-8"
