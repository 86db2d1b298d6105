// Package https is an agent's optional HTTPS listener for the API. It manages the listener's certificate, and checks the callers' API tokens. Package
// web has the protections for browsers, and package access the permissions.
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

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/dashboard"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/web"
)

const (
	eventKind                  = "https"
	maxConnections             = 512                    // further connections wait, so that the agent does not run out of file descriptors
	maxPerClient               = 128                    // further connections are closed, so that one client leaves room for others
	firstCertificateCheckDelay = 50 * time.Millisecond  // short, because a new node can get its certificate soon after it joins
	certificateCheckInterval   = 5 * time.Second        // how often to check the certificate, and to retry a busy port
	tokenRecheckInterval       = 500 * time.Millisecond // how often the token of a running request is validated again
	leaderCatchUpTimeout       = 2 * time.Second
	catchUpPause               = 50 * time.Millisecond // limits the reads from the leader that requests with unknown tokens can cause
)

// Config holds the settings and dependencies of Run.
type Config struct {
	Settings
	Node     string
	File     string // path at which the cluster-signed certificate and its key are saved
	API      http.Handler
	State    func() *state.State
	Read     func(context.Context) (*state.State, error) // returns the cluster State once it is as new as the leader's
	Sign     func(context.Context, Request) (Answer, error)
	Emit     func(api.Event)
	Report   func(health.Listener) // called after each check of the listener
	ErrorLog *log.Logger
}

type apiListener struct {
	Config
	cert    atomic.Pointer[tls.Certificate]
	loaded  []byte // the content of the files from which cert was loaded
	serving atomic.Bool
	catchUp wait.Coalesced[*state.State]
}

// Run serves HTTPS until ctx ends. A busy port or a bad certificate is only reported and retried, because it must not affect the node's services.
func Run(ctx context.Context, cfg Config) {
	l := &apiListener{Config: cfg}
	var server sync.WaitGroup
	defer server.Wait()
	pause := wait.Backoff{First: firstCertificateCheckDelay, Most: certificateCheckInterval}
	for reported := ""; ctx.Err() == nil; wait.For(ctx, pause.Next()) {
		err := l.refreshCertificate(ctx, time.Now())
		if l.cert.Load() != nil && !l.serving.Load() {
			err = l.listen(ctx, &server)
		}
		l.Report(l.healthReport(err))
		if status := l.statusMessage(err); status != reported && status != "" && ctx.Err() == nil {
			reported = status
			l.Emit(api.Event{Kind: eventKind, Message: status})
		}
	}
}

func (l *apiListener) healthReport(err error) health.Listener {
	c := health.Listener{Serving: l.serving.Load()}
	if err != nil {
		c.Fault = err.Error()
	}
	if cert := l.cert.Load(); cert != nil {
		c.NotBefore, c.NotAfter = cert.Leaf.NotBefore, cert.Leaf.NotAfter
	}
	return c
}

func (l *apiListener) statusMessage(err error) string {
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

func (l *apiListener) listen(ctx context.Context, server *sync.WaitGroup) error {
	port, err := new(net.ListenConfig).Listen(ctx, "tcp", l.Listen)
	if err != nil {
		return err
	}
	port = netutil.LimitListener(limitConnectionsPerClient(port, maxPerClient), maxConnections)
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

func (l *apiListener) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	node := l.State().Nodes.At(l.Node)
	site := web.Site{API: l.API, Admit: l.authenticate, HostHint: "Add this host name to the agent's options: --https-name NAME.", Serves: func(host string) bool {
		return l.cert.Load().Leaf.VerifyHostname(host) == nil || slices.Contains(l.certificateNames(node), host)
	}}
	if node.Server { // only managers serve the dashboard: an untrusted worker must not ask users for their tokens
		site.Files = dashboard.Files
	}
	site.ServeHTTP(w, r)
}

// authenticate checks an API token. The returned context identifies its owner, and is cancelled soon after the token expires or is revoked.
func (l *apiListener) authenticate(ctx context.Context, secret, from string) (context.Context, error) {
	id := access.TokenID(secret)
	if strings.HasPrefix(secret, api.APITokenPrefix) && !l.State().APITokens.Has(id) { // another node may have just created the token, so catch up with the leader
		_, _ = l.catchUp.Join(ctx, func() (*state.State, error) {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaderCatchUpTimeout)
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
		// The loop pauses once more after a failed check, so that a request that revokes its own token still gets its response.
		for valid := true; valid && ctx.Err() == nil; wait.For(ctx, tokenRecheckInterval) {
			valid = access.CheckToken(l.State(), l.Node, id, time.Now()) == nil
		}
	}()
	return ctx, nil
}
