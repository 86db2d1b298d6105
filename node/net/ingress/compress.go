package ingress

import (
	"net/http"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzhttp"
)

var withCompression = sync.OnceValue(func() func(http.Handler) http.HandlerFunc {
	wrap, _ := gzhttp.NewWrapper(gzhttp.ContentTypeFilter(gzhttp.CompressAllContentTypeFilter)) // NewWrapper cannot fail here: it validates only compression levels and sizes
	return wrap
})

// respondWithCompression calls write to produce the response, and compresses it if the matched rule asks for that.
func (x *httpExchange) respondWithCompression(write func(http.ResponseWriter)) {
	if !x.match.rule.Compress {
		write(x)
		return
	}
	w := &compressingWriter{httpExchange: x}
	defer w.release()
	withCompression()(http.HandlerFunc(func(encoder http.ResponseWriter, _ *http.Request) {
		x.Header().Del("Vary") // gzhttp sets Vary before it knows whether the response is compressible
		w.encoder = encoder
		write(w)
	}))(gzipOutputWriter{x}, x.request)
}

// compressingWriter sends only compressible responses through gzhttp, which would delay the headers of an event stream until its first byte.
type compressingWriter struct {
	*httpExchange
	encoder http.ResponseWriter
	encodes bool
}

func (c *compressingWriter) WriteHeader(status int) {
	if h := c.Header(); isCompressible(status, h) {
		if !headerContains(h["Vary"], "accept-encoding") {
			h.Add("Vary", "Accept-Encoding")
		}
		c.encodes = c.server.compressing.tryAcquire(c.holder)
	}
	c.targetWriter().WriteHeader(status)
}

func (c *compressingWriter) targetWriter() http.ResponseWriter {
	if c.encodes {
		return c.encoder
	}
	return c.httpExchange
}

func (c *compressingWriter) Write(b []byte) (int, error) { return c.targetWriter().Write(b) }

func (c *compressingWriter) FlushError() error {
	return http.NewResponseController(c.targetWriter()).Flush()
}

func (c *compressingWriter) release() {
	if c.encodes {
		c.server.compressing.release(c.holder)
	}
}

type gzipOutputWriter struct{ *httpExchange }

func (e gzipOutputWriter) WriteHeader(status int) {
	if h := e.Header(); h.Get("Content-Encoding") != "" {
		e.length = 0 // the service's Content-Length does not apply to the compressed bytes
		if tag := h.Get("Etag"); strings.HasPrefix(tag, `"`) {
			h.Set("Etag", "W/"+tag) // a weak ETag, unlike one with a suffix, is still recognised by the service in If-None-Match
		}
	}
	e.httpExchange.WriteHeader(status)
}

// Write drops the compression trailer that gzhttp appends to an aborted response. With it, the partial body would decode as if it were complete.
func (e gzipOutputWriter) Write(b []byte) (int, error) {
	if err := e.ctx.Err(); err != nil {
		return 0, err
	}
	return e.httpExchange.Write(b)
}

// Flush implements http.Flusher, which gzhttp looks for. Its error can be ignored, because the next Write fails too.
func (e gzipOutputWriter) Flush() { _ = e.FlushError() }

func isCompressible(status int, h http.Header) bool {
	hasWholeBody := status >= http.StatusOK && status != http.StatusNoContent && status != http.StatusPartialContent && status != http.StatusNotModified
	if !hasWholeBody || h.Get("Content-Encoding") != "" || headerContains(h["Cache-Control"], "no-transform") {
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

func headerContains(values []string, word string) bool {
	return strings.Contains(strings.ToLower(strings.Join(values, ",")), word)
}
