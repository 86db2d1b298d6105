package ingress

import (
	"bufio"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	patience = time.Minute
	shop     = "https://shop.test"
	h1       = "HTTP/1.1"
	h2       = "HTTP/2.0"
	h3       = "HTTP/3.0"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func await(t testing.TB, what string, done func() bool) {
	t.Helper()
	testkit.Await(t, patience, what, func() string {
		if done() {
			return ""
		}
		return "not yet"
	})
}

func eachProtocol(t *testing.T, test func(t *testing.T, protocol string)) {
	t.Parallel()
	for _, protocol := range []string{h1, h2, h3} {
		t.Run(protocol[5:], func(t *testing.T) { t.Parallel(); test(t, protocol) })
	}
}

// table is a routing.Dialer whose upstreams are all on this machine.
type table struct {
	mu      sync.Mutex
	routes  map[string]routing.Route
	changed chan struct{}
}

func (d *table) Route(target routing.Target) (routing.Route, bool, <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	route, known := d.routes[target.Service]
	return route, known, d.changed
}

func (d *table) DialUpstream(ctx context.Context, _ routing.Target, u routing.Upstream) (net.Conn, error) {
	if u.Node == "unreachable" || u.Node == "declining" && !u.LastResort {
		return nil, fmt.Errorf("the node is %s", u.Node)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", u.Address)
}

func (*table) Entrance(context.Context, []routing.Site) routing.Entrance { return routing.EntranceOpen }

func (d *table) set(service string, route routing.Route) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.routes[service] = route
	close(d.changed)
	d.changed = make(chan struct{})
}

func (d *table) lead(service string, upstreams ...routing.Upstream) {
	d.set(service, routing.Route{Expected: true, Upstreams: upstreams})
}

// instance is a service's HTTP server.
type instance struct {
	routing.Upstream
	accepted, open atomic.Int32
}

func newInstance(t testing.TB, node string, handler http.HandlerFunc) *instance {
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	in := &instance{Node: node, Address: ln.Addr().String(), Version: ln.Addr().String()}
	server := &http.Server{Handler: handler, Protocols: new(http.Protocols), ErrorLog: discardLog, ConnState: func(_ net.Conn, s http.ConnState) {
		switch s {
		case http.StateNew:
			in.accepted.Add(1)
			in.open.Add(1)
		case http.StateClosed:
			in.open.Add(-1)
		}
	}}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	go server.Serve(ln)
	t.Cleanup(func() { server.Close() })
	return in
}

func says(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		io.WriteString(w, text)
	}
}

// describes answers with the request's line and headers.
func describes(w http.ResponseWriter, r *http.Request) {
	fmt.Fprintf(w, "%s %s%s\r\n", r.Method, r.Host, r.RequestURI)
	r.Header.Write(w)
}

// echoes returns each piece of the body at once, or of the connection after an upgrade.
func echoes(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	if upgrade := r.Header.Get("Upgrade"); upgrade != "" {
		c, buffered, _ := control.Hijack()
		defer c.Close()
		fmt.Fprintf(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", upgrade)
		io.Copy(c, buffered)
		return
	}
	control.EnableFullDuplex()
	control.Flush()
	for piece := make([]byte, 32<<10); ; {
		n, err := r.Body.Read(piece)
		w.Write(piece[:n])
		control.Flush()
		if err != nil {
			w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
			return
		}
	}
}

func to(prefix, service string) routing.Path {
	return routing.Path{Prefix: prefix, Backends: []routing.Backend{{Service: service, Weight: 1}}}
}

func networks(text string) []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix(text)} }

// fixture is an ingress that serves the service "web" as shop.test, with and without TLS.
type fixture struct {
	*Server
	*table
	t             testing.TB
	web           *instance
	plain, secure net.Listener
	udp           net.PacketConn
	roots         *x509.CertPool
	logDir        string
	logged        int
	mirror        mirror
	sender        atomic.Pointer[routing.Sender] // of new connections; nil = no service
}

func (f *fixture) Sender(context.Context, routing.Connection) routing.Sender {
	return *cmp.Or(f.sender.Load(), new(routing.SenderMachine))
}

func start(t testing.TB, web http.HandlerFunc, adjust ...func(*limits)) *fixture {
	f := &fixture{
		t: t, table: &table{routes: map[string]routing.Route{}, changed: make(chan struct{})}, roots: x509.NewCertPool(), logDir: t.TempDir(),
		plain: must(net.Listen("tcp", "127.0.0.1:0")), secure: must(net.Listen("tcp", "127.0.0.1:0")), udp: must(net.ListenPacket("udp", "127.0.0.1:0")),
		web: newInstance(t, "a", web),
	}
	l := limitsForMemory(8 << 30)
	for _, change := range adjust {
		change(&l)
	}
	f.Server = newServer(Config{Dialer: f.table, Mirrors: &f.mirror, Senders: f, LogDir: f.logDir, Packages: t.TempDir(), Log: slog.Default()}, l)
	f.lead("web", f.web.Upstream)
	f.publish(func(*routing.Site) {})
	f.SetCertificates([]routing.Certificate{f.certificate("shop.test", "*.shop.test", "own.shop.test", "127.0.0.1")})
	var serving sync.WaitGroup
	serving.Go(func() { equal(t, "ServePlain", f.ServePlain(f.plain), nil) })
	serving.Go(func() { equal(t, "ServeTLS", f.ServeTLS(f.secure), nil) })
	serving.Go(func() { equal(t, "ServeQUIC", f.ServeQUIC(f.udp), nil) })
	t.Cleanup(func() {
		f.Shutdown(t.Context())
		serving.Wait()
		f.udp.Close()
		await(t, "everything is released", func() bool {
			s := f.Stats()
			return s.Active+s.Held+s.Connections+f.waiting.used()+f.spooling.memory.used()+f.spooling.disk.used() == 0
		})
		f.accessLog.Flush()
	})
	await(t, "all sockets are served", func() bool { return f.altSvc.Load() != nil && f.tlsPort.Load() != 0 })
	return f
}

func (f *fixture) publish(change func(*routing.Site), others ...routing.Site) {
	site := routing.Site{System: "shop", Hosts: []string{"shop.test"}, TLS: state.TLSOff, Paths: []routing.Path{to("/", "web")}}
	change(&site)
	f.SetSites(append(others, site))
}

func (f *fixture) certificate(hosts ...string) routing.Certificate {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{DNSNames: hosts, NotAfter: time.Now().Add(time.Hour)}
	chain := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))})
	f.roots.AppendCertsFromPEM(chain)
	return routing.Certificate{Hosts: hosts, Chain: string(chain),
		Key: string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}))}
}

// transport leads every URL to the fixture's HTTPS.
func (f *fixture) transport(protocol string) http.RoundTripper {
	config := &tls.Config{RootCAs: f.roots}
	if protocol == h3 {
		transport := &http3.Transport{TLSClientConfig: config, Dial: func(ctx context.Context, _ string, tc *tls.Config, qc *quic.Config) (*quic.Conn, error) {
			return quic.DialAddr(ctx, f.udp.LocalAddr().String(), tc, qc)
		}}
		f.t.Cleanup(func() { transport.Close() })
		return transport
	}
	return &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: protocol == h2, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("tcp", f.secure.Addr().String())
	}}
}

// answer is a response that was read to its end.
type answer struct {
	status int
	header http.Header
	body   string
	err    error
}

func send(through http.RoundTripper, r *http.Request) answer {
	response, err := through.RoundTrip(r)
	if err != nil {
		return answer{err: err}
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return answer{response.StatusCode, response.Header, string(body), err}
}

func get(url string) *http.Request { return must(http.NewRequest(http.MethodGet, url, nil)) }

func post(body io.Reader) *http.Request { return must(http.NewRequest(http.MethodPost, shop, body)) }

func order() *http.Request { return post(strings.NewReader("order")) }

// wire is a plain connection on which a test writes HTTP/1 itself.
type wire struct {
	net.Conn
	in *bufio.Reader
}

func (f *fixture) open(text string) wire {
	c := must(net.Dial("tcp", f.plain.Addr().String()))
	f.t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(patience))
	io.WriteString(c, text)
	return wire{c, bufio.NewReader(c)}
}

func (w wire) RoundTrip(r *http.Request) (*http.Response, error) { return http.ReadResponse(w.in, r) }

func (w wire) answer() answer { return send(w, nil) }

func head(line string, headers ...string) string {
	return strings.Join(append([]string{line + " HTTP/1.1", "Host: shop.test"}, headers...), "\r\n") + "\r\n\r\n"
}

func (f *fixture) ask(line string, headers ...string) answer {
	w := f.open(head(line, headers...))
	defer w.Close()
	return w.answer()
}

// nextEntry waits for the next entry of the access log.
func (f *fixture) nextEntry() accesslog.Entry {
	f.t.Helper()
	var entries []accesslog.Entry
	await(f.t, "an entry in the access log", func() bool {
		f.accessLog.Flush()
		entries, _, _ = accesslog.Read(f.logDir, accesslog.Query{})
		return len(entries) > f.logged
	})
	f.logged++
	return entries[f.logged-1]
}

func expect(t testing.TB, r io.Reader, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(r, got); err != nil || string(got) != want {
		t.Fatalf("read %q, %v; want %q", got, err, want)
	}
}
