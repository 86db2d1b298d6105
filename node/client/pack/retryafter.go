package pack

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// errRetryLater ends all attempts at a download, because the registry has asked for a longer pause than the caller can wait.
var errRetryLater = errors.New("the registry asks to retry later")

type retryLaterStatusError int

func (s retryLaterStatusError) Error() string {
	return fmt.Sprintf("%d %s", int(s), http.StatusText(int(s)))
}

// retryAfterTransport repeats a request after the delay in the response's Retry-After header, unless the delays add up to more than maxWait.
type retryAfterTransport struct {
	http.RoundTripper
	maxWait time.Duration
}

func (o retryAfterTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	for left := o.maxWait; ; {
		resp, err := o.RoundTripper.RoundTrip(req)
		if err != nil {
			return nil, err
		}
		pause := parseRetryAfterHeader(resp, time.Now())
		if pause <= 0 {
			return resp, nil
		}
		resp.Body.Close()
		if left -= pause; left < 0 || req.ContentLength != 0 { // a request with a body cannot be repeated, because the body was consumed
			return nil, fmt.Errorf("%w, in %s (%w)", errRetryLater, pause.Round(time.Second), retryLaterStatusError(resp.StatusCode))
		}
		wait.For(req.Context(), pause)
		if err := req.Context().Err(); err != nil {
			return nil, err
		}
	}
}

func parseRetryAfterHeader(resp *http.Response, now time.Time) time.Duration {
	if resp.StatusCode != http.StatusTooManyRequests && resp.StatusCode != http.StatusServiceUnavailable {
		return 0
	}
	text := resp.Header.Get("Retry-After")
	if then, err := http.ParseTime(text); err == nil {
		if theirs, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
			now = theirs
		}
		return then.Sub(now)
	}
	seconds, _ := strconv.ParseUint(text, 10, 32) // ignore the error: ParseUint gives 0 for an invalid number, and the maximum on overflow
	return time.Duration(seconds) * time.Second
}
