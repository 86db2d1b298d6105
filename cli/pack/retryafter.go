package pack

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// errComeLater ends all tries: another one would be too early.
var errComeLater = errors.New("the registry asks to retry later")

// statusError is the HTTP status with which it has asked.
type statusError int

func (s statusError) Error() string { return fmt.Sprintf("%d %s", int(s), http.StatusText(int(s))) }

// obedient repeats a request when its answer's Retry-After says, unless the waits add up to more than patience.
type obedient struct {
	http.RoundTripper
	patience time.Duration
}

func (o obedient) RoundTrip(req *http.Request) (*http.Response, error) {
	for left := o.patience; ; {
		resp, err := o.RoundTripper.RoundTrip(req)
		if err != nil {
			return nil, err
		}
		pause := retryAfter(resp, time.Now())
		if pause <= 0 {
			return resp, nil
		}
		resp.Body.Close()
		if left -= pause; left < 0 || req.ContentLength != 0 { // a body has been used up
			return nil, fmt.Errorf("%w, in %s (%w)", errComeLater, pause.Round(time.Second), statusError(resp.StatusCode))
		}
		wait.For(req.Context(), pause)
		if err := req.Context().Err(); err != nil {
			return nil, err
		}
	}
}

// retryAfter returns how long a busy server wants to be left alone, if it says so (RFC 9110, section 10.2.3).
func retryAfter(resp *http.Response, now time.Time) time.Duration {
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
	seconds, _ := strconv.ParseUint(text, 10, 32) // 0 if it is no number, and the largest if it is too large
	return time.Duration(seconds) * time.Second
}
