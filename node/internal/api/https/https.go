// Package https is an agent's optional HTTPS listener: its certificates, and the API tokens of its callers. Package web
// has the guards for browsers, and package access the rights.
package https

import (
	"context"
	"crypto/tls"
	"log"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/netutil"

	"github.com/isonomia-mesh/isonomia/internal/dashboard"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/internal/web"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	eventKind      = "https"
	maxConnections = 512                    // more wait, so that the agent keeps its file descriptors
	maxPerClient   = 128                    // more are closed, so that one client leaves room for others
	firstLook      = 50 * time.Millisecond  // a new node soon learns that it is a member
	lookEvery      = 5 * time.Second        // at the certificate, and at a busy port
	recheckEvery   = 500 * time.Millisecond // the token of an open request
	catchUpWithin  = 2 * time.Second
	catchUpPause   = 50 * time.Millisecond // bounds the questions to the leader that strangers can cause
)

// Config is what Run needs.
type Config struct {
	Settings
	Node     string // its id
	File     string // keeps the cluster's certificate and its key
	API      http.Handler
	State    func() *state.State
	Read     func(context.Context) (*state.State, error) // makes State as new as the leader's
	Sign     func(context.Context, Request) (Answer, error)
	Emit     func(api.Event)
	Report   func(health.Listener) // after each look
	ErrorLog *log.Logger
}

type listener struct {
	Config
	cert    atomic.Pointer[tls.Certificate]
	loaded  []byte // the files from which cert came
	serving atomic.Bool
	catchUp wait.Coalesced[*state.State]
}

// Run serves until ctx ends. Services must not suffer from a busy port or a bad certificate, so it only reports those.
func Run(ctx context.Context, cfg Config) {
	l := &listener{Config: cfg}
	var server sync.WaitGroup
	defer server.Wait()
	pause := wait.Backoff{First: firstLook, Most: lookEvery}
	for reported := ""; ctx.Err() == nil; wait.For(ctx, pause.Next()) {
		err := l.refresh(ctx, time.Now())
		if l.cert.Load() != nil && !l.serving.Load() {
			err = l.listen(ctx, &server)
		}
		l.Report(l.condition(err))
		if status := l.status(err); status != reported && status != "" && ctx.Err() == nil {
			reported = status
			l.Emit(api.Event{Kind: eventKind, Message: status})
		}
	}
}

func (l *listener) condition(err error) health.Listener {
	c := health.Listener{Serving: l.serving.Load()}
	if err != nil {
		c.Fault = err.Error()
	}
	if cert := l.cert.Load(); cert != nil {
		c.NotBefore, c.NotAfter = cert.Leaf.NotBefore, cert.Leaf.NotAfter
	}
	return c
}

func (l *listener) status(err error) string {
	switch serving := l.serving.Load(); {
	case serving && err != nil:
		return "the new certificate for the API is refused, so HTTPS keeps its current certificate: " + err.Error()
	case serving:
		return "HTTPS is served on " + l.Listen + ", with a certificate valid until " + l.cert.Load().Leaf.NotAfter.Format(time.DateOnly)
	case err != nil:
		return "HTTPS is not served, and the agent keeps trying: " + err.Error()
	}
	return ""
}

func (l *listener) listen(ctx context.Context, server *sync.WaitGroup) error {
	port, err := new(net.ListenConfig).Listen(ctx, "tcp", l.Listen)
	if err != nil {
		return err
	}
	port = netutil.LimitListener(limitClients(port, maxPerClient), maxConnections)
	config := &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return l.cert.Load(), nil }}
	l.serving.Store(true)
	server.Go(func() {
		defer l.serving.Store(false)
		if err := web.Serve(ctx, tls.NewListener(port, config), l, l.ErrorLog); err != nil {
			l.Emit(api.Event{Kind: eventKind, Message: "HTTPS was interrupted: " + err.Error()})
		}
	})
	return nil
}

func (l *listener) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	node := l.State().Nodes.At(l.Node)
	site := web.Site{API: l.API, Admit: l.admit, HostHint: "Add this host name to the agent's options: --https-name NAME.", Serves: func(host string) bool {
		return l.cert.Load().Leaf.VerifyHostname(host) == nil || slices.Contains(l.namesOf(node), host)
	}}
	if node.Server { // a worker must not ask people for their tokens
		site.Files = dashboard.Files
	}
	site.ServeHTTP(w, r)
}

// admit returns a context that names the token's holder, and ends soon after the token does.
func (l *listener) admit(ctx context.Context, secret, from string) (context.Context, error) {
	id := access.TokenID(secret)
	if strings.HasPrefix(secret, api.APITokenPrefix) && !l.State().APITokens.Has(id) { // another node may just have made it
		_, _ = l.catchUp.Join(ctx, func() (*state.State, error) {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), catchUpWithin)
			defer cancel()
			wait.For(ctx, catchUpPause)
			return l.Read(ctx)
		})
	}
	s := l.State()
	if err := access.CheckToken(s, l.Node, id, time.Now()); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(access.WithToken(ctx, s, id, from))
	go func() {
		defer cancel()
		// The last pause lets a request that has revoked its own token get its answer.
		for valid := true; valid && ctx.Err() == nil; wait.For(ctx, recheckEvery) {
			valid = access.CheckToken(l.State(), l.Node, id, time.Now()) == nil
		}
	}()
	return ctx, nil
}
