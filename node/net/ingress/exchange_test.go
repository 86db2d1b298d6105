package ingress

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func outcome(e accesslog.Entry) string {
	return strings.TrimSpace(fmt.Sprintf("%d in=%d out=%d %s", e.Status, e.RequestBytes, e.ResponseBytes, e.Failure))
}

func TestFullDuplexWithTrailers(t *testing.T) {
	eachProtocol(t, func(t *testing.T, protocol string) {
		f := start(t, echoes)
		large := strings.Repeat("0123456789", 300_000) // more than any window
		for _, upstream := range []state.UpstreamProtocol{state.UpstreamHTTP, state.UpstreamH2C} {
			f.publish(func(s *routing.Site) { s.Paths[0].Protocol = upstream })
			body, feed := io.Pipe()
			response, err := f.transport(protocol).RoundTrip(post(body))
			testkit.Check(t, err)
			io.WriteString(feed, "ping")
			expect(t, response.Body, "ping")
			f.publish(func(*routing.Site) {})
			go func() { io.WriteString(feed, large); feed.Close() }()
			equal(t, "the rest came back", string(must(io.ReadAll(response.Body))) == large, true)
			response.Body.Close()
			equal(t, "trailer", response.Trailer.Get("Grpc-Status"), "0")
			e := f.nextEntry()
			equal(t, "entry", outcome(e), "200 in=3000004 out=3000004")
			equal(t, "entry", fmt.Sprintln(e.Protocol, e.ID, e.Client, e.Service), fmt.Sprintln(protocol, response.Header.Get(requestIDHeader), "127.0.0.1 web"))
		}
		s := f.Stats().Sites[2]
		equal(t, "statistics", fmt.Sprint(s.Requests, s.RequestBytes, s.ResponseBytes), "[0 2 0 0 0] 6000008 6000008")
	})
}

func TestAbortedRequests(t *testing.T) {
	eachProtocol(t, func(t *testing.T, protocol string) {
		crash, waiting := make(chan struct{}), make(chan struct{})
		f := start(t, func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/silent":
				close(waiting)
			case "/sized":
				w.Header().Set("Content-Length", "100")
				fallthrough
			default:
				io.WriteString(w, "half")
				http.NewResponseController(w).Flush()
			}
			if r.URL.RawQuery == "crash" {
				<-crash
				panic(http.ErrAbortHandler)
			}
			<-r.Context().Done()
		})
		client := f.transport(protocol)
		for _, target := range []string{"/sized?crash", "/?crash", "/sized", "/"} {
			response, err := client.RoundTrip(get(shop + target))
			testkit.Check(t, err)
			expect(t, response.Body, "half")
			want := accesslog.ClientLeft
			if strings.HasSuffix(target, "crash") {
				crash <- struct{}{}
				_, err := io.ReadAll(response.Body)
				equal(t, target+" looks complete", err == nil, false)
				want = accesslog.UpstreamFailed
			}
			response.Body.Close()
			equal(t, target, outcome(f.nextEntry()), "200 in=0 out=4 "+string(want))
		}
		ctx, cancel := context.WithCancel(t.Context())
		go func() { <-waiting; cancel() }()
		send(client, get(shop+"/silent").WithContext(ctx))
		equal(t, "before the response", outcome(f.nextEntry()), "499 in=0 out=0 client-left")
	})
}

func TestUploads(t *testing.T) {
	t.Parallel()
	f := start(t, says("ok"))
	w := f.open(head("PUT /", "Content-Length: 5", "Expect: 100-continue"))
	equal(t, "Expect", w.answer().status, 100)
	io.WriteString(w, "12345"+head("PUT /", "Content-Length: 5")+"123")
	equal(t, "after 100", w.answer().status, 200)
	equal(t, "whole", outcome(f.nextEntry()), "200 in=5 out=2")
	await(t, "the second request", func() bool { return f.Stats().Active == 1 })
	w.Close()
	equal(t, "cut", outcome(f.nextEntry()), "499 in=3 out=0 client-left")
	f.ask("HEAD /", "Connection: close")
	equal(t, "HEAD", outcome(f.nextEntry()), "200 in=0 out=0")
	equal(t, "malformed", f.open(head("PUT /", "Transfer-Encoding: chunked")+"x\r\n").answer().status, 400)

	f.publish(func(s *routing.Site) { s.Paths[0].MaxBody = 5 })
	equal(t, "refused before it is sent", f.ask("PUT /", "Content-Length: 6", "Expect: 100-continue").status, 413)
	for _, protocol := range []string{h1, h2, h3} {
		for body, want := range map[string]int{"12345": 200, "123456": 413} {
			equal(t, protocol+" without a length", send(f.transport(protocol), post(io.MultiReader(strings.NewReader(body)))).status, want)
		}
	}
}

func TestServiceRefusesAnUpload(t *testing.T) {
	t.Parallel()
	f := start(t, func(w http.ResponseWriter, r *http.Request) {
		io.CopyN(io.Discard, r.Body, 100_000)
		c, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(c, "HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: 2\r\n\r\nno")
		c.Close() // a reset, because of what is unread
	})
	upload := make([]byte, 4<<20)
	for range 20 {
		w := f.open(head("PUT /", fmt.Sprint("Content-Length: ", len(upload))))
		go w.Write(upload)
		equal(t, "status", f.nextEntry().Status, 403)
		w.Close()
	}
}

var webSocket = head("GET /", "Connection: Upgrade", "Upgrade: websocket")

func TestWebSocketOutlivesChanges(t *testing.T) {
	t.Parallel()
	f := start(t, echoes, func(l *limits) { l.drain = 0 })
	w := f.open(webSocket + "early")
	equal(t, "status", w.answer().status, 101)
	expect(t, w.in, "early")
	f.SetSites(nil)
	f.lead("web")
	f.balancer.closeStaleConns()
	var shutdown sync.WaitGroup
	shutdown.Go(func() { f.Shutdown(t.Context()) })
	await(t, "the shutdown has begun", func() bool { return f.altSvc.Load() == nil })
	io.WriteString(w, "late")
	closeWrite(w.Conn)
	equal(t, "after a half-close", string(must(io.ReadAll(w.in))), "late")
	shutdown.Wait()
	equal(t, "entry", outcome(f.nextEntry()), "101 in=9 out=9")
}

func TestSilenceIsBounded(t *testing.T) {
	const short = 50 * time.Millisecond
	eachProtocol(t, func(t *testing.T, protocol string) {
		stalls := func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			for piece := make([]byte, 64<<10); r.URL.Path == "/endless" && r.Context().Err() == nil; {
				w.Write(piece)
			}
			<-r.Context().Done()
		}
		f := start(t, stalls, func(l *limits) { l.client = short })
		body, feed := io.Pipe()
		upload := post(body)
		upload.ContentLength = 10
		go send(f.transport(protocol), upload)
		equal(t, "a client that does not send", f.nextEntry().Status, 408)
		feed.Close()
		if response, err := f.transport(protocol).RoundTrip(get(shop + "/endless")); err == nil {
			defer response.Body.Close()
		}
		equal(t, "a client that does not read", f.nextEntry().Failure, accesslog.ClientTimeout)

		f = start(t, stalls)
		f.publish(func(s *routing.Site) { s.Paths[0].IdleTimeout = short })
		send(f.transport(protocol), get(shop))
		equal(t, "a service that does not respond", f.nextEntry().Status, 504)
	})
}

func TestHeadersAreBounded(t *testing.T) {
	t.Parallel()
	f := start(t, says("ok"), func(l *limits) { l.header = 50 * time.Millisecond })
	if _, err := io.ReadAll(f.open("GET / HTTP/1.1\r\nHost: shop.test\r\n").in); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("a header that never ends keeps its connection")
	}
	f = start(t, says("ok"))
	equal(t, "large", f.ask("GET /", "Cookie: "+strings.Repeat("x", maxHeaderBytes-100)).status, 200)
	equal(t, "huge", f.ask("GET /", "Cookie: "+strings.Repeat("x", maxHeaderBytes+10_000)).status, 431)
}

func TestOnlySilenceCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{})
		begin := func() *httpExchange {
			return s.newExchange(httptest.NewRecorder(), order().WithContext(context.WithValue(t.Context(), connOriginKey{}, &connOrigin{sender: func() routing.Sender { return routing.SenderMachine }})))
		}
		upload, stream := begin(), begin()
		defer upload.watchdog.stop()
		defer stream.watchdog.stop()
		stream.WriteHeader(http.StatusOK)
		for range 1000 {
			upload.watchdog.beginActivity(activityReading)
			time.Sleep(s.limits.client - time.Second)
		}
		equal(t, "a slow upload", upload.ctx.Err(), nil)
		equal(t, "a stream that pauses", stream.ctx.Err(), nil)
		time.Sleep(2 * time.Second)
		equal(t, "a stalled upload", context.Cause(upload.ctx), error(errClientTimeout))
	})
}

func TestConnectionsAreBounded(t *testing.T) {
	t.Parallel()
	f := start(t, echoes, func(l *limits) { l.connections, l.requests = 2, 1 })
	first := f.open(webSocket)
	equal(t, "first", first.answer().status, 101)
	second := f.open("")
	equal(t, "one connection too many", f.open("").answer().body, "Too many connections.\n")
	equal(t, "by QUIC", strings.Contains(fmt.Sprint(send(f.transport(h3), get(shop)).err), "CONNECTION_REFUSED"), true)
	io.WriteString(second, head("GET /"))
	equal(t, "one request too many", second.answer().status, 503)
	equal(t, "its service", f.nextEntry().Service, "web")
	first.Close()
	await(t, "there is room again", func() bool { return f.ask("GET /").status == 200 })

	q := newFairQuota(1000)
	for a := netip.MustParseAddr("2001:db8::"); q.tryAcquire(quotaAccount{client: a}); {
		a = a.Next()
	}
	equal(t, "what one network gets", q.used(), 875)
	equal(t, "another gets in", q.tryAcquire(quotaAccount{client: netip.MustParseAddr("2001:db8:1::")}), true)
}

func TestReplacementLosesNoRequest(t *testing.T) {
	t.Parallel()
	f := start(t, says("ok"))
	next := New(Config{Dialer: f.table, Mirrors: &f.mirror, Senders: f, LogDir: f.logDir, Log: f.log})
	next.sites.Store(f.sites.Load())
	next.certificates.Store(f.certificates.Load())
	t.Cleanup(func() { next.Shutdown(t.Context()) })
	socket := must(f.secure.(*net.TCPListener).File())
	defer socket.Close()
	shared := must(net.FileListener(socket))

	var answered atomic.Int32
	var clients sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for _, protocol := range []string{h1, h1, h1, h2} {
		client := f.transport(protocol)
		clients.Go(func() {
			for ; ctx.Err() == nil; answered.Add(1) {
				r := order()
				if protocol == h1 {
					r.GetBody = nil // or the client would hide a loss
				}
				if a := send(client, r); a.body != "ok" {
					t.Errorf("%s: %+v", protocol, a)
				}
			}
		})
	}
	await(t, "requests", func() bool { return answered.Load() > 50 })
	go next.ServeTLS(shared)
	f.Shutdown(t.Context())
	before := answered.Load()
	await(t, "requests to the successor", func() bool { return answered.Load() > before+50 })
	stop()
	clients.Wait()
}
