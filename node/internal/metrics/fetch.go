package metrics

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
)

// Fetch scrapes a target of this node, given the ports of its process. It asks only for the path that the model names,
// and follows no redirect.
func (t *Target) Fetch(ctx context.Context, own map[string]int, limit int64) ([]byte, error) {
	port := t.Instance.Spec.Ports[t.Port]
	if t.direct() {
		port = own[t.Port]
	}
	if port == 0 {
		return nil, errors.New("its process is not running")
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(t.Instance.Spec.Host, strconv.Itoa(port))+t.Path, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", TextFormat)
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("it answers with status %d", resp.StatusCode)
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if int64(len(text)) > limit {
		return nil, fmt.Errorf("its answer has more than %d bytes", limit)
	}
	return text, err
}

// TextFormat is the media type of what Fetch returns.
const TextFormat = "text/plain; version=0.0.4; charset=utf-8"
