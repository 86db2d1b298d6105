package remote

import (
	"bytes"
	"io"
	"net/http"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	maxRequestAttempts  = 4
	maxRetriedBodyBytes = 4 << 10
)

// busyRetryTransport retries a small request that a busy server has refused. One operation, such as a listing, can need many requests. If each
// refusal restarted the operation, it might never finish on a server that refuses every tenth request.
type busyRetryTransport struct{ next http.RoundTripper }

func (r busyRetryTransport) RoundTrip(request *http.Request) (_ *http.Response, err error) {
	if request.ContentLength < 0 || request.ContentLength > maxRetriedBodyBytes {
		return r.next.RoundTrip(request)
	}
	var body []byte
	if request.Body != nil {
		defer request.Body.Close()
		if body, err = io.ReadAll(request.Body); err != nil {
			return nil, err
		}
	}
	pauses := wait.Backoff{First: initialRetryDelay, Most: maxRetryDelay}
	for tries := 1; ; tries++ {
		again := request.Clone(request.Context())
		if again.Body = nil; len(body) > 0 {
			again.Body = io.NopCloser(bytes.NewReader(body))
		}
		answer, err := r.next.RoundTrip(again)
		if err != nil || !isBusyStatus(answer.StatusCode) || tries == maxRequestAttempts {
			return answer, err
		}
		answer.Body.Close()
		wait.For(request.Context(), pauses.Next())
	}
}

func isBusyStatus(status int) bool {
	switch status {
	case http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return false
}
