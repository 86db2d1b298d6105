package web

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const minCompressedBytes = 512

var gzipWriterPool = sync.Pool{New: func() any {
	z, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the error is ignored, because the compression level is valid
	return z
}}

// serveWithGzipAndETag reduces the size of the response to a GET. A document gets an ETag and is compressed. A stream is compressed too, but each
// flush reaches the client, even of the header alone. Only POSTs return secrets, and their responses stay unchanged.
func serveWithGzipAndETag(w http.ResponseWriter, r *http.Request, answer http.HandlerFunc) {
	if r.Method != http.MethodGet {
		answer(w, r)
		return
	}
	e := &compressingWriter{ResponseWriter: w, mayCompress: acceptsGzip(r.Header.Get("Accept-Encoding"))}
	answer(e, r)
	if e.document != nil {
		e.sendDocument(r.Header.Get("If-None-Match"))
	}
	if e.compressor != nil {
		_ = e.compressor.Close() // the error is ignored, because the client may have disconnected
		gzipWriterPool.Put(e.compressor)
	}
}

func acceptsGzip(header string) bool {
	for coding := range strings.SplitSeq(strings.ReplaceAll(header, " ", ""), ",") {
		if name, weight, weighted := strings.Cut(coding, ";q="); name == "gzip" {
			q, _ := strconv.ParseFloat(weight, 64)
			return !weighted || q > 0
		}
	}
	return false
}

type compressingWriter struct {
	http.ResponseWriter
	mayCompress bool

	body       io.Writer // nil until the header is written
	document   *bytes.Buffer
	compressor *gzip.Writer
}

func (e *compressingWriter) WriteHeader(status int) {
	if e.body != nil || status < http.StatusOK {
		return
	}
	e.body = e.ResponseWriter
	if status == http.StatusOK && e.Header().Get("Content-Encoding") == "" {
		switch kind, _, _ := strings.Cut(e.Header().Get("Content-Type"), ";"); kind {
		case "application/json", "text/html", "text/css", "text/javascript", "image/svg+xml":
			e.document = new(bytes.Buffer)
			e.body = e.document
			return
		case "application/x-ndjson", "text/plain":
			e.startCompression()
		}
	}
	e.ResponseWriter.WriteHeader(status)
}

func (e *compressingWriter) Write(b []byte) (int, error) {
	e.WriteHeader(http.StatusOK)
	return e.body.Write(b)
}

// FlushError lets http.ResponseController flush a streamed response through the compressor.
func (e *compressingWriter) FlushError() error {
	if e.WriteHeader(http.StatusOK); e.document != nil {
		return nil
	}
	if e.compressor != nil {
		if err := e.compressor.Flush(); err != nil {
			return err
		}
	}
	return http.NewResponseController(e.ResponseWriter).Flush()
}

// Unwrap gives http.ResponseController access to the underlying ResponseWriter.
func (e *compressingWriter) Unwrap() http.ResponseWriter { return e.ResponseWriter }

func (e *compressingWriter) startCompression() {
	if !e.mayCompress {
		return
	}
	e.Header().Set("Content-Encoding", "gzip")
	e.Header().Del("Content-Length")
	e.compressor = gzipWriterPool.Get().(*gzip.Writer)
	e.compressor.Reset(e.ResponseWriter)
	e.body = e.compressor
}

func (e *compressingWriter) sendDocument(cached string) {
	h, sum := e.Header(), sha256.New()
	fmt.Fprintln(sum, h.Get(api.StaleHeader), h.Get(api.UnansweredHeader)) // hash these headers into the ETag, because a 304 response cannot remove a header from a browser's cache
	sum.Write(e.document.Bytes())
	tag := fmt.Sprintf(`"%x"`, sum.Sum(nil)[:16])
	h.Set("ETag", "W/"+tag)
	h.Set("Cache-Control", "private, no-cache")
	h.Set("Vary", "Accept-Encoding")
	if strings.Contains(cached, tag) {
		h.Del("Content-Length")
		e.ResponseWriter.WriteHeader(http.StatusNotModified)
		return
	}
	if e.body = e.ResponseWriter; e.document.Len() >= minCompressedBytes {
		e.startCompression()
	}
	_, _ = e.document.WriteTo(e.body) // the error is ignored, because the client may have disconnected
}
