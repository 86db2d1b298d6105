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
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7/pkg/signer"
)

// Fault handles a request in place of an S3 server.
type Fault func(w http.ResponseWriter, r *http.Request, server http.Handler)

// Proxy stands before an S3 server.
type Proxy struct {
	Server                // leads through the proxy
	Uploaded atomic.Int64 // bytes in the bodies of requests

	upstream http.Handler
	fault    atomic.Pointer[Fault]
}

// NewProxy passes all requests until Set is called.
func NewProxy(t testing.TB, s Server) *Proxy {
	target, err := url.Parse(s.URL.Endpoint)
	must(t, err)
	upstream := httputil.NewSingleHostReverseProxy(target) // keeps Host, which is signed
	upstream.ErrorLog = log.New(io.Discard, "", 0)
	p := &Proxy{Server: s, upstream: upstream}
	p.Set(nil)
	server := httptest.NewServer(p)
	t.Cleanup(func() {
		server.Config.Close() // ends stalled requests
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

// When limits a fault to some requests.
func (f Fault) When(applies func(*http.Request) bool) Fault {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if applies(r) {
			f(w, r, server)
		} else {
			server.ServeHTTP(w, r)
		}
	}
}

// On limits a fault to requests with a method, whose path or query contains part.
func (f Fault) On(method, part string) Fault {
	return f.When(func(r *http.Request) bool { return r.Method == method && strings.Contains(r.RequestURI, part) })
}

// Times limits a fault to the first n requests.
func (f Fault) Times(n int64) Fault {
	var seen atomic.Int64
	return f.When(func(*http.Request) bool { return seen.Add(1) <= n })
}

// Every limits a fault to the first of each n requests.
func (f Fault) Every(n int64) Fault {
	var seen atomic.Int64
	return f.When(func(*http.Request) bool { return (seen.Add(1)-1)%n == 0 })
}

// Answer answers without asking the server.
func Answer(status int, body string) Fault {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

// Refuse answers with an error of S3.
func Refuse(status int, code string) Fault {
	return Answer(status, "<Error><Code>"+code+"</Code><Message>"+http.StatusText(status)+"</Message></Error>")
}

// Unavailable answers 503.
func Unavailable() Fault { return Refuse(http.StatusServiceUnavailable, "SlowDown") }

// Full refuses uploads.
func Full() Fault { return Refuse(http.StatusForbidden, "QuotaExceeded").On(http.MethodPut, "") }

// WrongLogin answers as to a revoked key.
func WrongLogin() Fault { return Refuse(http.StatusForbidden, "InvalidAccessKeyId") }

// Stall never answers.
func Stall() Fault {
	return func(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
		panic(http.ErrAbortHandler)
	}
}

// Paged makes the server list so many entries at a time.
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

// FlipBit changes a bit in each part of an object that is read.
func FlipBit() Fault {
	return alter(func(body []byte) []byte {
		body[len(body)/2] ^= 1
		return body
	}).When(func(r *http.Request) bool { return r.Header.Get("Range") != "" })
}

// CutShort ends each answer halfway.
func CutShort() Fault { return alter(func(body []byte) []byte { return body[:len(body)/2] }) }

func alter(change func([]byte) []byte) Fault {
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
