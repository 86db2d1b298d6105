package ingress

import (
	"io"
	"net/http"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// upload is a request's body as the service gets it.
type upload struct {
	exchange *exchange
	spool    *spool // nil while the body comes straight from the client
	whole    bool   // it has arrived, so its length is known
	touched  atomic.Bool
}

// maySpool is false for gRPC, whose streams have no end.
func (u *upload) maySpool() bool {
	x := u.exchange
	return x.request.ContentLength != 0 && x.match.rule.Protocol != state.UpstreamH2C
}

// collect waits for the body, if the rule says so.
func (u *upload) collect(r *rule) *refusal {
	x := u.exchange
	chunked := x.request.ContentLength < 0
	needsLength := chunked && r.BufferRequests > 0
	if wanted := needsLength || r.BufferUploads; !wanted || !u.maySpool() {
		return nil
	}
	if needsLength {
		x.body.limit = min(x.body.limit, r.BufferRequests)
	}
	if chunked && x.body.empty() { // as for most requests of HTTP/3, which must not depend on the budget
		x.body.ended.Store(true)
		u.whole = true
		return nil
	}
	var end error
	if u.readAhead(); u.spool != nil {
		end = u.spool.collect()
	}
	switch {
	case end == io.EOF:
		u.whole = true
	case end != nil:
		return errBadBody // unless the body has given a better reason
	case needsLength: // to stream the rest would hand the service a request that it takes for empty
		return errOverloaded
	}
	return nil
}

// readAhead begins to spool. A request in a queue needs that, too: behind an unread body, HTTP/1 hides that the client has left,
// and HTTP/2 stalls the other uploads of the connection.
func (u *upload) readAhead() {
	if u.spool != nil || u.whole || !u.maySpool() {
		return
	}
	if u.spool = u.exchange.newSpool(unbounded); u.spool != nil {
		go u.spool.fill(&u.exchange.body)
	}
}

// attach makes this the body of the request to the service.
func (u *upload) attach(out *http.Request) {
	x := u.exchange
	mayBeEmpty := out.ContentLength < 0 && isSafe(out.Method) // a header of HTTP/3 does not say whether a body follows
	if mayBeEmpty && u.spool == nil && x.body.empty() {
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

func (u *upload) Read(p []byte) (int, error) {
	u.touched.Store(true)
	if u.spool == nil {
		return u.exchange.body.Read(p)
	}
	if u.exchange.body.ended.Load() { // until then, the client's bytes are the progress
		u.exchange.watchdog.progress()
	}
	return u.spool.Read(p)
}

// Close leaves the body open for another attempt.
func (u *upload) Close() error { return nil }
