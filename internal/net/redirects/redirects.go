// Package redirects detects HTTP redirect loops.
package redirects

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"slices"
)

const (
	maxRedirects = 5
	maxPageBytes = 1 << 20
)

// Dial connects to HOST:PORT. A nil Dial means the default dialer.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// ForEver reports whether a URL redirects in a loop within its host. It sends no credentials and keeps no content, so it accepts any certificate.
func ForEver(ctx context.Context, url string, dial Dial) (loops bool) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}
	request.Header.Set("User-Agent", "isonomia-visit")
	client := http.Client{
		Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			setsCookie := len(next.Response.Cookies()) > 0 && next.Response.StatusCode != http.StatusPermanentRedirect // a 308 is the ingress's own redirect, so a cookie on it comes from a CDN and will not end the loop
			mayEnd := next.URL.Host != request.URL.Host || setsCookie
			loops = !mayEnd && slices.ContainsFunc(via, func(r *http.Request) bool { return r.URL.String() == next.URL.String() })
			if loops || mayEnd || len(via) == maxRedirects {
				return http.ErrUseLastResponse
			}
			return nil
		},
	}
	if response, err := client.Do(request); err == nil {
		_, _ = io.CopyN(io.Discard, response.Body, maxPageBytes) // read the body, or the site would log a broken connection
		response.Body.Close()
	}
	return loops
}
