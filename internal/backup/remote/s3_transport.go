package remote

import (
	"bytes"
	"io"
	"net/http"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	requestTries = 4
	smallBody    = 4 << 10
)

// repeater repeats a small request that a busy server has refused. An operation can be many requests, such as the pages
// of a listing. If each refusal began it anew, it would never end on a server that refuses every tenth.
type repeater struct{ next http.RoundTripper }

func (r repeater) RoundTrip(request *http.Request) (_ *http.Response, err error) {
	if request.ContentLength < 0 || request.ContentLength > smallBody {
		return r.next.RoundTrip(request)
	}
	var body []byte
	if request.Body != nil {
		defer request.Body.Close()
		if body, err = io.ReadAll(request.Body); err != nil {
			return nil, err
		}
	}
	pauses := wait.Backoff{First: firstPause, Most: longestPause}
	for tries := 1; ; tries++ {
		again := request.Clone(request.Context())
		if again.Body = nil; len(body) > 0 {
			again.Body = io.NopCloser(bytes.NewReader(body))
		}
		answer, err := r.next.RoundTrip(again)
		if err != nil || !busy(answer.StatusCode) || tries == requestTries {
			return answer, err
		}
		answer.Body.Close()
		wait.For(request.Context(), pauses.Next())
	}
}

func busy(status int) bool {
	switch status {
	case http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return false
}
