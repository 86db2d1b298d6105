package ingress

import (
	"net/http"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzhttp"
)

var withCompression = sync.OnceValue(func() func(http.Handler) http.HandlerFunc {
	wrap, _ := gzhttp.NewWrapper(gzhttp.ContentTypeFilter(gzhttp.CompressAllContentTypeFilter)) // only levels and sizes can be wrong
	return wrap
})

// respond lets write produce the response, which is compressed if the rule says so.
func (x *exchange) respond(write func(http.ResponseWriter)) {
	if !x.match.rule.Compress {
		write(x)
		return
	}
	w := &compressor{exchange: x}
	defer w.release()
	withCompression()(http.HandlerFunc(func(encoder http.ResponseWriter, _ *http.Request) {
		x.Header().Del("Vary") // gzhttp sets it before it knows the response
		w.encoder = encoder
		write(w)
	}))(encoded{x}, x.request)
}

// compressor leads a response through gzhttp or past it. gzhttp would hold back the header of an event stream until its first byte.
type compressor struct {
	*exchange
	encoder http.ResponseWriter
	encodes bool
}

func (c *compressor) WriteHeader(status int) {
	if h := c.Header(); isCompressible(status, h) {
		if !mentions(h["Vary"], "accept-encoding") {
			h.Add("Vary", "Accept-Encoding")
		}
		c.encodes = c.server.compressing.take(c.holder)
	}
	c.next().WriteHeader(status)
}

func (c *compressor) next() http.ResponseWriter {
	if c.encodes {
		return c.encoder
	}
	return c.exchange
}

func (c *compressor) Write(b []byte) (int, error) { return c.next().Write(b) }

func (c *compressor) FlushError() error { return http.NewResponseController(c.next()).Flush() }

func (c *compressor) release() {
	if c.encodes {
		c.server.compressing.release(c.holder)
	}
}

// encoded takes what comes out of gzhttp.
type encoded struct{ *exchange }

func (e encoded) WriteHeader(status int) {
	if h := e.Header(); h.Get("Content-Encoding") != "" {
		e.length = 0 // that of the service says nothing about these bytes
		if tag := h.Get("Etag"); strings.HasPrefix(tag, `"`) {
			h.Set("Etag", "W/"+tag) // unlike one with a suffix, the service still recognises it in If-None-Match
		}
	}
	e.exchange.WriteHeader(status)
}

// Write drops the end that gzhttp gives to a response which has broken off. With it, the part would decode as if it were whole.
func (e encoded) Write(b []byte) (int, error) {
	if err := e.ctx.Err(); err != nil {
		return 0, err
	}
	return e.exchange.Write(b)
}

// Flush is the method that gzhttp looks for. The next Write fails too.
func (e encoded) Flush() { _ = e.FlushError() }

func isCompressible(status int, h http.Header) bool {
	hasWholeBody := status >= http.StatusOK && status != http.StatusNoContent && status != http.StatusPartialContent && status != http.StatusNotModified
	if !hasWholeBody || h.Get("Content-Encoding") != "" || mentions(h["Cache-Control"], "no-transform") {
		return false
	}
	media, _, _ := strings.Cut(strings.ToLower(h.Get("Content-Type")), ";")
	kind, format, _ := strings.Cut(strings.TrimSpace(media), "/")
	if format == "event-stream" || strings.HasPrefix(format, "grpc") {
		return false
	}
	switch format[strings.LastIndexByte(format, '+')+1:] {
	case "json", "xml", "javascript", "x-javascript", "wasm", "ttf", "otf":
		return true
	}
	return kind == "text"
}

func mentions(values []string, word string) bool {
	return strings.Contains(strings.ToLower(strings.Join(values, ",")), word)
}
