package ingress

import (
	"io"
	"net"
	"net/http"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// bufferedBody is the whole body of a request that did not declare its length. Each block counts against the server's quota.
type bufferedBody struct {
	blocks net.Buffers
	length int64
}

// bufferBody refuses a body that is too large. To stream the rest would hand the service a request that it takes for empty.
func (x *exchange) bufferBody(r *rule) *refusal {
	if r.BufferRequests == 0 || x.request.ContentLength >= 0 || r.Protocol == state.UpstreamH2C { // the streams of gRPC have no end
		return nil
	}
	b := &bufferedBody{}
	x.buffer, x.body.limit = b, min(x.body.limit, r.BufferRequests)
	if x.body.empty() { // as for most requests of HTTP/3, which must not depend on the quota
		x.body.ended.Store(true)
	}
	for !x.body.ended.Load() {
		if !x.server.buffered.take(x.client.address) {
			return errOverloaded
		}
		block := new(copyBuffer) // from no pool: the transport may read it after the exchange has ended
		n, err := io.ReadFull(&x.body, block[:])
		b.blocks, b.length = append(b.blocks, block[:n]), b.length+int64(n)
		if err != nil && !x.body.ended.Load() {
			return errBadBody // unless the body has given a better reason
		}
	}
	return nil
}

// attach returns the request with this body, from its start. Without one it returns the request as it is.
func (b *bufferedBody) attach(r *http.Request) *http.Request {
	if b == nil {
		return r
	}
	out := *r
	if out.Body, out.ContentLength, out.TransferEncoding = nil, b.length, nil; b.length > 0 {
		out.Body = io.NopCloser(new(slices.Clone(b.blocks)))
	}
	return &out
}

func (x *exchange) releaseBuffer() {
	if x.buffer != nil {
		for range x.buffer.blocks {
			x.server.buffered.release(x.client.address)
		}
	}
}
