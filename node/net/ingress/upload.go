package ingress

import (
	"io"
	"net/http"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// uploadBody is the request body that is sent to the service, either buffered or straight from the client.
type uploadBody struct {
	exchange *httpExchange
	spool    *spool // nil while the body comes straight from the client
	whole    bool   // the whole body has arrived, so its length is known
	touched  atomic.Bool
}

// mayBuffer reports whether the request has a body that may be buffered. Bodies for h2c upstreams never are, because gRPC streams may never end.
func (u *uploadBody) mayBuffer() bool {
	x := u.exchange
	return x.request.ContentLength != 0 && x.match.rule.Protocol != state.UpstreamH2C
}

func (u *uploadBody) bufferIfConfigured(r *pathRule) *requestError {
	x := u.exchange
	chunked := x.request.ContentLength < 0
	needsLength := chunked && r.BufferRequests > 0
	if wanted := needsLength || r.BufferUploads; !wanted || !u.mayBuffer() {
		return nil
	}
	if needsLength {
		x.body.limit = min(x.body.limit, r.BufferRequests)
	}
	if chunked && x.body.isEmpty() { // most HTTP/3 requests have an empty body of unknown length, and they must not depend on the buffer budget
		x.body.ended.Store(true)
		u.whole = true
		return nil
	}
	var end error
	if u.readAhead(); u.spool != nil {
		end = u.spool.awaitFilled()
	}
	switch {
	case end == io.EOF:
		u.whole = true
	case end != nil:
		return errBadBody // if reading the body has cancelled the request with a cause, the client sees that cause instead
	case needsLength: // this service needs a Content-Length, and would treat a streamed body as empty
		return errOverloaded
	}
	return nil
}

// readAhead starts buffering the body. A queued request needs that too: with an unread body, HTTP/1 cannot notice that the client has left, and
// HTTP/2 stalls the connection's other uploads.
func (u *uploadBody) readAhead() {
	if u.spool != nil || u.whole || !u.mayBuffer() {
		return
	}
	if u.spool = u.exchange.newSpool(unlimitedSpoolSize); u.spool != nil {
		go u.spool.fill(&u.exchange.body)
	}
}

func (u *uploadBody) attachToRequest(out *http.Request) {
	x := u.exchange
	mayBeEmpty := out.ContentLength < 0 && isSafeMethod(out.Method) // HTTP/3 headers do not say whether a body follows
	if mayBeEmpty && u.spool == nil && x.body.isEmpty() {
		u.whole = true
	}
	if u.whole {
		out.ContentLength = x.received.Load()
		out.TransferEncoding = nil
	}
	out.Body = nil
	if out.ContentLength != 0 {
		out.Body = u
	}
}

func (u *uploadBody) Read(p []byte) (int, error) {
	u.touched.Store(true)
	if u.spool == nil {
		return u.exchange.body.Read(p)
	}
	if u.exchange.body.ended.Load() { // reading the buffer counts as progress only after the client's body has ended; until then only the client's bytes count
		u.exchange.watchdog.noteProgress()
	}
	return u.spool.Read(p)
}

// Close does nothing, so that a retry can still send the body.
func (u *uploadBody) Close() error { return nil }
