// Package network configures a node's proxy, kernel rules and hosts files from the cluster State. See ../proxy/DESIGN.md.
package network

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/net/floating"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/net/proxy"
)

// Relay is the part of the agent that forwards connections between nodes.
type Relay interface {
	Complete(routing.Table) routing.Table
	Follow(table routing.Table, shared map[routing.Target]netip.AddrPort)
	Outdated() <-chan struct{}
}

// Config holds the settings and dependencies of a Network.
type Config struct {
	Dir         string // the data directory
	Node        string // this node's id
	Bind        string // HOST:PORT on which the node listens for cluster traffic
	Ports       Ports
	Address     netip.Addr // the IP address on which the ingress listens; if invalid, ingressHost chooses
	Credentials []byte     // the key and certificate with which the proxy authenticates its connections to other nodes
	Keeper      *keeper.Client
	Relay       Relay
	Secret      func(s *state.State, system, name string) []byte
	Log         *slog.Logger
}

// Network keeps a node's network configuration in line with the State that its agent acts on.
type Network struct {
	cfg     Config
	files   *proxyFiles
	ports   func() Ports
	changed chan struct{} // signals that wanted has changed; capacity 1
	awaited chan struct{} // signals that a caller is blocked in Await; capacity 1
	ended   chan struct{}
	decided chan struct{} // signals that SetCloseNodePorts has been called; capacity 1

	mu      sync.Mutex // guards the fields below
	wanted  desiredConfig
	applied desiredConfig
	passed  chan struct{} // closed and replaced each time that a configuration has been applied
	status  health.Proxy

	certificates routing.Certificates // the certificates last sent to the proxy
}

type desiredConfig struct {
	version  uint64
	state    *state.State
	ill      map[string]string
	keeper   string // boot id of the keeper (process supervisor)
	renewals int    // counts the calls of KeeperRenewed

	closeNodePorts bool
}

// New returns a Network, which stays idle until Run is called.
func New(cfg Config) *Network {
	return &Network{cfg: cfg, files: newProxyFiles(proxy.Home(cfg.Dir), cfg.Credentials),
		ports:   sync.OnceValue(func() Ports { return cfg.Ports.withDefaults(context.Background()) }),
		changed: make(chan struct{}, 1), awaited: make(chan struct{}, 1), ended: make(chan struct{}), decided: make(chan struct{}, 1), passed: make(chan struct{})}
}

// Follow asks Run to apply a State. ill has the keys of the local instances that fail their health check. After a deployment or a restart of the
// keeper (process supervisor), Follow waits for the result: a port's firewall rule must exist before the agent opens the port.
func (n *Network) Follow(ctx context.Context, s *state.State, ill map[string]string) {
	n.mu.Lock()
	before := n.wanted
	boot, sameKeys := n.cfg.Keeper.Boot(), func(_, _ string) bool { return true }
	if boot == before.keeper && before.state != nil && before.state.Newer(s) { // another goroutine of the agent has already passed a newer State
		s = before.state
	}
	if s != n.wanted.state || boot != n.wanted.keeper || !maps.EqualFunc(ill, n.wanted.ill, sameKeys) {
		n.wanted = desiredConfig{n.wanted.version + 1, s, ill, boot, before.renewals, before.closeNodePorts}
		wait.Wake(n.changed)
	}
	n.mu.Unlock()
	if boot != before.keeper || s.Specs != before.state.Specs {
		n.Await(ctx, s)
	}
}

// KeeperRenewed resends the kernel rules after an in-place upgrade of the keeper (process supervisor), whose old program may have ignored some.
func (n *Network) KeeperRenewed() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.wanted.state != nil {
		n.wanted.version++
		n.wanted.renewals++
		wait.Wake(n.changed)
	}
}

// SetCloseNodePorts sets routing.Table.CloseNodePorts. Run applies nothing before the first call, so that a restart of the agent opens no port.
func (n *Network) SetCloseNodePorts(closed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if closed != n.wanted.closeNodePorts && n.wanted.state != nil {
		n.wanted.version++
		wait.Wake(n.changed)
	}
	n.wanted.closeNodePorts = closed
	wait.Wake(n.decided)
}

// Await returns when a State passed to Follow has been applied, or that has failed. A failure is reported as a problem, and stops no service.
func (n *Network) Await(ctx context.Context, s *state.State) {
	for {
		n.mu.Lock()
		applied, wanted, passed := n.applied, n.wanted, n.passed
		n.mu.Unlock()
		if applied.version == wanted.version || applied.keeper == wanted.keeper && !s.Newer(applied.state) {
			return
		}
		wait.Wake(n.awaited)
		select {
		case <-passed:
		case <-n.ended:
			return
		case <-ctx.Done():
			return
		}
	}
}

const (
	// Applying a configuration costs time per route, so Run pauses afterwards (unless Await is waiting) and applies a burst of changes in one go.
	applyPausePerRoute = 200 * time.Microsecond
	maxApplyPause      = time.Second

	minRetryDelay = 20 * time.Millisecond
	maxRetryDelay = 5 * time.Second
)

// Run applies each State passed to Follow, until ctx ends. The network configuration stays in effect after Run returns.
func (n *Network) Run(ctx context.Context) error {
	defer close(n.ended)
	wait.Until(ctx, time.Time{}, n.decided)
	a, retry := n.newConfigApplier(), wait.Backoff{First: minRetryDelay, Most: maxRetryDelay}
	for wait.Until(ctx, time.Time{}, n.changed); ctx.Err() == nil; {
		n.mu.Lock()
		in := n.wanted
		if in.version != n.applied.version {
			retry.Reset()
		}
		n.mu.Unlock()
		status, complete := a.apply(ctx, in)
		if ctx.Err() != nil {
			break
		}
		n.recordApplied(in, status)
		next := a.hosts.expiry
		if !complete {
			next = time.Now().Add(retry.Next())
		}
		wait.For(ctx, min(time.Duration(len(a.stored.Table.Routes))*applyPausePerRoute, maxApplyPause), n.awaited)
		wait.Until(ctx, next, n.changed, n.cfg.Relay.Outdated(), a.hosts.answered)
	}
	return nil
}

func (n *Network) recordApplied(in desiredConfig, status health.Proxy) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if status.Fault != "" && n.status.Fault == "" {
		n.cfg.Log.Warn("cannot set the routes between services", "err", status.Fault)
	}
	close(n.passed)
	n.applied, n.status, n.passed = in, status, make(chan struct{})
}

// Status returns the ports on which the ingress listens, and any faults or crashes of the proxy.
func (n *Network) Status(ctx context.Context) health.Proxy {
	n.mu.Lock()
	status := n.status
	n.mu.Unlock()
	if process, err := n.cfg.Keeper.Proxy(ctx); err == nil {
		status.Crashes, status.LastCrash = process.Crashes, process.LastCrash
	}
	return status
}

// IngressPorts returns the HTTP and HTTPS ports that this node uses for ingresses, whether or not any are deployed.
func (n *Network) IngressPorts() (http, https int) { return n.ports().HTTP, n.ports().HTTPS }

// SetFloating tells the keeper (process supervisor) which floating IP addresses this node should hold.
func (n *Network) SetFloating(ctx context.Context, claims floating.Claims) (map[netip.Addr]floating.Status, error) {
	return n.cfg.Keeper.SetFloating(ctx, claims)
}

// Stats returns the proxy's traffic counters.
func (n *Network) Stats(ctx context.Context) (proxy.Stats, error) { return n.files.home.Stats(ctx) }

// SetCertificates sends TLS certificates and ACME challenges to the proxy. A proxy that is not running loads them when it starts.
func (n *Network) SetCertificates(ctx context.Context, c routing.Certificates) error {
	err := n.files.writeAndSendToProxy(ctx, proxy.FileCertificates, c)
	if err == nil {
		n.mu.Lock()
		n.certificates = c
		n.mu.Unlock()
	}
	return err
}
