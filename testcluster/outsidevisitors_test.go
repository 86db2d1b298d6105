//go:build linux

package testcluster

import (
	"context"
	"crypto/md5"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/acmetest"
)

const (
	visitorPause    = 300 * time.Millisecond // between the visitors of an application
	visitPatience   = 45 * time.Second
	connectPatience = 10 * time.Second
	addressPause    = 500 * time.Millisecond // after which a browser also tries the next address
	readersShare    = 4                      // every fourth visitor only reads
)

// crowd is how many visitors of an application may wait at once. Without a limit, a server on a busy machine falls behind for good.
type crowd int

const (
	fewVisitors  crowd = 6
	manyVisitors crowd = 60 // enough to rush a service that comes back
)

// browsers are on the bridge, outside all partitions. Each request resolves its host, and has a connection of its own.
type browsers struct {
	*outsideRecorder
	c  *Cluster
	ca *acmetest.CA

	cached sync.Map // the last addresses of each host, for when the name server is away
}

func (b *browsers) resolve(ctx context.Context, host string) []netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, connectPatience)
	defer cancel()
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return b.c.network.dial(ctx, "udp4", b.ca.Resolver)
	}}
	if addresses, err := resolver.LookupNetIP(ctx, "ip4", host+"."); err == nil {
		b.cached.Store(host, addresses)
	}
	known, _ := b.cached.Load(host)
	addresses, _ := known.([]netip.Addr)
	return addresses
}

// connect begins with one address after the other, in a random order, and takes the first that accepts.
func (b *browsers) connect(ctx context.Context, addresses []netip.Addr) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectPatience)
	defer cancel()
	accepted, errs := make(chan net.Conn), make([]error, len(addresses))
	var tries sync.WaitGroup
	for turn, i := range rand.Perm(len(addresses)) {
		tries.Go(func() {
			select {
			case <-time.After(time.Duration(turn) * addressPause):
			case <-ctx.Done():
			}
			var conn net.Conn
			if conn, errs[i] = b.c.network.dial(ctx, "tcp4", netip.AddrPortFrom(addresses[i].Unmap(), 443).String()); errs[i] != nil {
				return
			}
			select {
			case accepted <- conn:
			case <-ctx.Done():
				conn.Close()
			}
		})
	}
	go func() { tries.Wait(); close(accepted) }()
	if conn, ok := <-accepted; ok {
		return conn, nil
	}
	return nil, fmt.Errorf("no address accepts: %v", errs)
}

// ask sends one request: a POST if it has a body.
func (b *browsers) ask(ctx context.Context, app webApp, addresses []netip.Addr, query, body string) (_ http.Header, page string, err error) {
	ctx, cancel := context.WithTimeout(ctx, visitPatience)
	defer cancel()
	method, origin := http.MethodGet, "https://"+app.host()
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, origin+"/?"+query, strings.NewReader(body))
	if err != nil {
		return nil, "", err
	}
	token := strings.Repeat("t", 64) // Django compares the two, and wants the origin to be its own
	req.Header = http.Header{"Cookie": {"csrftoken=" + token}, "X-Csrftoken": {token}, "Origin": {origin}, "Referer": {origin + "/"}}
	conn, err := b.connect(ctx, addresses)
	if err != nil {
		return nil, "", err
	}
	defer conn.Close()
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: b.ca.Roots},
		DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
	resp, err := transport.RoundTrip(req)
	if op := (*net.OpError)(nil); errors.As(err, &op) {
		err = op.Err // without the visitor's port, so that equal failures read the same
	}
	if err != nil {
		return nil, "", fmt.Errorf("at %v: %w", conn.RemoteAddr(), err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, "", fmt.Errorf("at %v: %w", conn.RemoteAddr(), err)
	}
	if resp.StatusCode != http.StatusOK {
		return nil, "", fmt.Errorf("at %v: status %d: %.100q", conn.RemoteAddr(), resp.StatusCode, text)
	}
	return resp.Header, string(text), nil
}

// uploadOf returns the content that belongs to a name.
func uploadOf(name string) string { return strings.Repeat(name+"\n", 500) }

// keepVisiting sends visitors to an application until ctx ends.
func (b *browsers) keepVisiting(ctx context.Context, app webApp, most crowd) {
	var visitors sync.WaitGroup
	defer visitors.Wait()
	number, waiting := 0, make(chan struct{}, most)
	repeatEvery(ctx, visitorPause, func() {
		select {
		case waiting <- struct{}{}:
		default:
			return
		}
		writes := ""
		if number++; number%readersShare != 0 {
			writes = fmt.Sprint("w", number)
		}
		visitors.Go(func() {
			defer func() { <-waiting }()
			b.visit(ctx, app, writes)
		})
	})
}

// visit writes under a name, or reads if that is empty.
func (b *browsers) visit(ctx context.Context, app webApp, writes string) {
	v, body := pageVisit{app: app, wrote: writes, from: b.now()}, ""
	if writes != "" {
		body = uploadOf(writes)
	}
	header, _, err := b.ask(ctx, app, b.resolve(ctx, app.host()), writes, body)
	if v.version, v.node = header.Get("X-Version"), header.Get("X-Node"); err != nil {
		v.failure = err.Error()
	}
	if ctx.Err() == nil {
		b.record(func(j *outsideJournal) { v.to = j.now; j.visits = append(j.visits, v) })
	}
}

// audit reads all that an application has, and returns the node that has it.
func (b *browsers) audit(ctx context.Context, app webApp) (_ dataAudit, node string, err error) {
	a := dataAudit{app: app, from: b.now(), has: map[string]bool{}}
	header, page, err := b.ask(ctx, app, b.resolve(ctx, app.host()), "all", "")
	for line := range strings.SplitSeq(page, "\n") {
		sum, name, _ := strings.Cut(line, "  ")
		a.has[name] = sum == fmt.Sprintf("%x", md5.Sum([]byte(uploadOf(name))))
	}
	a.to = b.now()
	return a, header.Get("X-Node"), err
}

func repeatEvery(ctx context.Context, pause time.Duration, do func()) {
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for ctx.Err() == nil {
		do()
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}
