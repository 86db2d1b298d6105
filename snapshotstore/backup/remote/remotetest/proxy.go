package remotetest

import (
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7/pkg/signer"
)

// Fault injects a failure by handling a request instead of the S3 server. It may still forward the request to the server.
type Fault func(w http.ResponseWriter, r *http.Request, server http.Handler)

// Proxy is a reverse proxy in front of an S3 server that injects faults.
type Proxy struct {
	Server                // the S3 server, with its URL changed to point to the proxy
	Uploaded atomic.Int64 // bytes in the bodies of requests

	upstream http.Handler
	fault    atomic.Pointer[Fault]
}

// NewProxy starts a proxy that forwards all requests unchanged until Set is called.
func NewProxy(t testing.TB, s Server) *Proxy {
	target, err := url.Parse(s.URL.Endpoint)
	must(t, err)
	upstream := httputil.NewSingleHostReverseProxy(target) // this reverse proxy keeps the Host header, which is part of the S3 signature
	upstream.ErrorLog = log.New(io.Discard, "", 0)
	p := &Proxy{Server: s, upstream: upstream}
	p.Set(nil)
	server := httptest.NewServer(p)
	t.Cleanup(func() {
		server.Config.Close() // this ends the requests that the Stall fault is blocking
		server.Close()
	})
	p.URL.Endpoint = server.URL
	return p
}

// Set replaces the fault; nil removes it.
func (p *Proxy) Set(f Fault) { p.fault.Store(&f) }

func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.Uploaded.Add(max(r.ContentLength, 0))
	if f := *p.fault.Load(); f != nil {
		f(w, r, p.upstream)
	} else {
		p.upstream.ServeHTTP(w, r)
	}
}

// When returns a fault that acts like f on the requests for which applies is true, and forwards all others.
func (f Fault) When(applies func(*http.Request) bool) Fault {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if applies(r) {
			f(w, r, server)
		} else {
			server.ServeHTTP(w, r)
		}
	}
}

// On limits a fault to requests that have the given method, and whose path or query contains part.
func (f Fault) On(method, part string) Fault {
	return f.When(func(r *http.Request) bool { return r.Method == method && strings.Contains(r.RequestURI, part) })
}

// Times limits a fault to the first n requests.
func (f Fault) Times(n int64) Fault {
	var seen atomic.Int64
	return f.When(func(*http.Request) bool { return seen.Add(1) <= n })
}

// Every injects a fault into one request out of every n, starting with the first.
func (f Fault) Every(n int64) Fault {
	var seen atomic.Int64
	return f.When(func(*http.Request) bool { return (seen.Add(1)-1)%n == 0 })
}

// Answer returns a fault that sends the given response without contacting the server.
func Answer(status int, body string) Fault {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

// Refuse returns a fault that responds with an S3 error document.
func Refuse(status int, code string) Fault {
	return Answer(status, "<Error><Code>"+code+"</Code><Message>"+http.StatusText(status)+"</Message></Error>")
}

// Unavailable returns a fault that responds with status 503.
func Unavailable() Fault { return Refuse(http.StatusServiceUnavailable, "SlowDown") }

// Full returns a fault that refuses uploads because the quota is exceeded.
func Full() Fault { return Refuse(http.StatusForbidden, "QuotaExceeded").On(http.MethodPut, "") }

// WrongLogin returns a fault that responds as if the access key had been revoked.
func WrongLogin() Fault { return Refuse(http.StatusForbidden, "InvalidAccessKeyId") }

// Stall returns a fault that never responds.
func Stall() Fault {
	return func(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
		panic(http.ErrAbortHandler)
	}
}

// Paged makes the server return listings in pages of the given size.
func Paged(entries int) Fault {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if query := r.URL.Query(); query.Has("list-type") || query.Has("versions") {
			query.Set("max-keys", strconv.Itoa(entries))
			r.URL.RawQuery = query.Encode()
			r = signer.SignV4(*r, accessKey, secretKey, "", "us-east-1")
		}
		server.ServeHTTP(w, r)
	}
}

// FlipBit returns a fault that flips one bit in the response to each ranged read.
func FlipBit() Fault {
	return alterResponseBody(func(body []byte) []byte {
		body[len(body)/2] ^= 1
		return body
	}).When(func(r *http.Request) bool { return r.Header.Get("Range") != "" })
}

// KMS returns a fault that lists each version with an ETag of its own, as a bucket with SSE-KMS does.
func KMS() Fault {
	var count atomic.Int64
	etag := regexp.MustCompile(`<ETag>[^<]*</ETag>`)
	return alterResponseBody(func(body []byte) []byte {
		return etag.ReplaceAllFunc(body, func(old []byte) []byte { // of the same length, for Content-Length
			return fmt.Appendf(nil, "<ETag>%0*d</ETag>", len(old)-len("<ETag></ETag>"), count.Add(1))
		})
	}).On(http.MethodGet, "versions")
}

// CutShort returns a fault that truncates each response body to half its length.
func CutShort() Fault {
	return alterResponseBody(func(body []byte) []byte { return body[:len(body)/2] })
}

func alterResponseBody(change func([]byte) []byte) Fault {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		answer := httptest.NewRecorder()
		server.ServeHTTP(answer, r)
		body := answer.Body.Bytes()
		if answer.Code < http.StatusMultipleChoices && len(body) > 0 {
			body = change(body)
		}
		maps.Copy(w.Header(), answer.Header())
		w.WriteHeader(answer.Code)
		_, _ = w.Write(body)
	}
}
