package certificates

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/acmetest"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/secrets"
)

const (
	shop            = "shop.example.org"
	manager, worker = "n1", "n2"
	patience        = time.Minute
)

// Only world.dial knows these addresses.
var (
	managerIP  = netip.MustParseAddr("192.0.2.1")
	workerIP   = netip.MustParseAddr("192.0.2.2")
	balancerIP = netip.MustParseAddr("192.0.2.3") // leads to the worker
	strangerIP = netip.MustParseAddr("192.0.2.4")
	natIP      = netip.MustParseAddr("192.0.2.5") // leads to the worker, but only for the CA
)

// world is a manager and a worker with one State, their web servers, and a CA.
type world struct {
	t       *testing.T
	ca      *acmetest.CA
	nodes   map[string]*Manager
	servers map[netip.Addr]string
	keys    atomic.Pointer[[][]byte]
	s       atomic.Pointer[state.State]
	// deaths has the leader die around each proposal: once before it, and once after it.
	deaths, diedBefore atomic.Bool
	frozen             atomic.Bool // the worker's proxy gets no news

	mu       sync.Mutex // guards what follows, and changes of s
	watchers []chan struct{}
	proxies  map[string]routing.Certificates
	events   string
	depose   func()
}

func newWorld(t *testing.T, cfg acmetest.Config) *world {
	t.Helper()
	w := &world{t: t, nodes: map[string]*Manager{}, servers: map[netip.Addr]string{}, proxies: map[string]routing.Certificates{}}
	w.keys.Store(&[][]byte{bytes.Repeat([]byte{1}, 32)})
	s := &state.State{Version: state.StateVersion, Cluster: state.Cluster{ID: "test", Sealed: map[string][]byte{manager: {1}}}}
	for id, address := range map[string]netip.Addr{manager: managerIP, worker: workerIP} {
		s.Nodes = s.Nodes.Set(id, state.Node{ID: id, Name: id, Host: address.String()})
		w.nodes[id], w.servers[address] = w.newNode(id), w.serve(id)
	}
	w.servers[balancerIP], w.servers[strangerIP] = w.servers[workerIP], w.serve("")
	w.s.Store(s)
	cfg.Dial = func(ctx context.Context, network, to string) (net.Conn, error) {
		return w.dial(ctx, network, strings.Replace(to, natIP.String(), workerIP.String(), 1))
	}
	w.ca = acmetest.Start(t, cfg)
	w.ca.SetHost(shop, managerIP, workerIP)
	w.configure(api.CertificateSettingsRequest{Directory: &w.ca.Directory, CA: &w.ca.DirectoryRoot, Resolver: &w.ca.Resolver})
	var loops sync.WaitGroup
	t.Cleanup(loops.Wait)
	for _, m := range w.nodes {
		loops.Go(func() { _ = m.Run(t.Context()) })
	}
	loops.Go(func() {
		for t.Context().Err() == nil {
			ctx, cancel := context.WithCancel(t.Context())
			w.locked(func() { w.depose = cancel })
			w.nodes[manager].Lead(ctx, 0)
		}
	})
	return w
}

func (w *world) newNode(id string) *Manager {
	return New(Config{Node: id, File: filepath.Join(w.t.TempDir(), "held"), Log: slog.New(slog.DiscardHandler), Replica: w, Known: w.s.Load, Propose: w.propose, Dial: w.dial,
		Emit: func(e api.Event) { w.locked(func() { w.events += e.Message + "\n" }) },
		Keys: func(state.Cluster) ([][]byte, error) {
			if id != manager {
				return nil, errors.New("a worker")
			}
			return *w.keys.Load(), nil
		},
		Publish: func(_ context.Context, c routing.Certificates) error {
			if id == worker && w.frozen.Load() {
				return errors.New("frozen")
			}
			w.locked(func() { w.proxies[id] = c })
			return nil
		},
		Listens:    func(context.Context) bool { return true },
		AskInstall: func(ctx context.Context, node string, index uint64) error { return w.nodes[node].Install(ctx, index) },
		AskKeys: func(_ context.Context, node string, hosts []string) (map[string]routing.Certificate, error) {
			return w.nodes[node].KeysFor(id, hosts)
		}})
}

func (w *world) serve(id string) string {
	server := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		answer := "not found"
		for _, ch := range w.proxy(id).Challenges {
			if r.URL.Path == routing.ChallengePath+ch.Token {
				answer = ch.Answer
			}
		}
		_, _ = io.WriteString(out, answer)
	}))
	w.t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func (w *world) dial(ctx context.Context, network, to string) (net.Conn, error) {
	if server := w.servers[netip.MustParseAddrPort(to).Addr()]; server != "" {
		return new(net.Dialer).DialContext(ctx, network, server)
	}
	return nil, errors.New("no route")
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) proxy(id string) (c routing.Certificates) {
	w.locked(func() { c = w.proxies[id] })
	return c
}

func (w *world) Read(context.Context) (*state.State, error)         { return w.s.Load(), nil }
func (w *world) Wait(context.Context, uint64) (*state.State, error) { return w.s.Load(), nil }

func (w *world) Watch() (<-chan struct{}, func()) {
	changed := make(chan struct{}, 1)
	w.locked(func() { w.watchers = append(w.watchers, changed) })
	return changed, func() {}
}

func (w *world) edit(change func(*state.State)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	next := *w.s.Load()
	next.Index++
	change(&next)
	w.s.Store(&next)
	for _, changed := range w.watchers {
		if len(changed) == 0 {
			changed <- struct{}{}
		}
	}
}

func (w *world) propose(ctx context.Context, c state.Command) (err error) {
	w.edit(func(s *state.State) {
		if err = ctx.Err(); err != nil {
			return
		}
		if w.deaths.Load() {
			w.depose()
			if err = ctx.Err(); !w.diedBefore.Swap(!w.diedBefore.Load()) {
				return
			}
		}
		next, results := state.Apply(s, s.Index, []state.Command{c})
		*s, err = *next, cmp.Or(err, results[0].Err())
	})
	return err
}

func (w *world) must(_ any, err error) {
	w.t.Helper()
	testkit.Check(w.t, err)
}

func (w *world) configure(req api.CertificateSettingsRequest) {
	w.t.Helper()
	w.must(w.nodes[manager].Configure(w.t.Context(), req))
}

func (w *world) deploy(ingresses ...state.Ingress) {
	w.edit(func(s *state.State) {
		s.Systems = s.Systems.Set("shop", state.System{Name: "shop", Published: &state.Published{Wanted: ingresses}})
	})
}

// secretLog is the log as a secrets.Vault wants it.
type secretLog struct{ *world }

func (l secretLog) State() *state.State { return l.s.Load() }

func (l secretLog) Propose(ctx context.Context, cmds ...state.Command) ([]state.Result, error) {
	return []state.Result{{}}, l.propose(ctx, cmds[0])
}

func (w *world) setSecret(name, value string) {
	w.t.Helper()
	cfg := w.nodes[manager].cfg
	w.must(secrets.New(secrets.Config{Replica: secretLog{w}, Keys: cfg.Keys, Emit: cfg.Emit}).Set(w.t.Context(), api.SecretRequest{System: "shop", Name: name, Value: []byte(value)}))
}

func anySystem(string) bool { return true }

func (w *world) renew() (api.Certificate, error) {
	return w.nodes[manager].Renew(w.t.Context(), shop, anySystem)
}

func (w *world) await(host string, done func(state.Certificate) bool) (c state.Certificate) {
	w.t.Helper()
	testkit.Await(w.t, patience, host, func() string {
		if c = w.s.Load().Certificates.At(host); done(c) {
			return ""
		}
		return fmt.Sprintf("%+v", List(w.s.Load(), time.Now(), anySystem))
	})
	return c
}

// served waits until the worker has another certificate than one with the former serial number, and the leader rests.
func (w *world) served(host, former string) state.IssuedCertificate {
	w.t.Helper()
	return w.await(host, func(c state.Certificate) bool {
		return c.Issued.Serial != former && !c.Issued.AskAt.Equal(c.Issued.At) && slices.ContainsFunc(w.proxy(worker).Certificates, func(has routing.Certificate) bool {
			_, err := tls.X509KeyPair([]byte(has.Chain), []byte(has.Key))
			return err == nil && has.Chain == c.Issued.Chain
		})
	}).Issued
}

func (w *world) problemsAt(now time.Time) (text string) {
	for _, p := range health.Problems(w.s.Load(), health.Observations{Now: now, Leader: manager, Systems: map[string]health.Wanted{"shop": {}}}) {
		if p.Subject != "" {
			text += fmt.Sprintln(p.Code, p.Message, p.Hint)
		}
	}
	return text
}

func (w *world) awaitProblem(pattern string) {
	w.t.Helper()
	w.await(pattern, func(state.Certificate) bool { return regexp.MustCompile(pattern).MatchString(w.problemsAt(time.Now())) })
}

func (w *world) wantOrders(n int) {
	w.t.Helper()
	if w.ca.Orders() != n || w.ca.Accounts() != min(n, 1) {
		w.t.Errorf("the CA has %d orders of %d accounts, want %d", w.ca.Orders(), w.ca.Accounts(), n)
	}
}
