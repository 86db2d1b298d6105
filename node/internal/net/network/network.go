// Package network puts State into force for the traffic of a node's services: in the proxy, the kernel and the hosts files.
// See ../proxy/DESIGN.md.
package network

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/net/floating"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/net/proxy"
)

// Relay is the agent's part in the links between nodes.
type Relay interface {
	Complete(routing.Table) routing.Table
	Follow(table routing.Table, shared map[routing.Target]netip.AddrPort)
	Outdated() <-chan struct{}
}

// Config is what a Network needs.
type Config struct {
	Dir         string // the data directory
	Node        string // this node's id
	Bind        string // HOST:PORT of the mesh
	Ports       Ports
	Address     netip.Addr // on which the ingress listens; invalid = see ingressHost
	Credentials []byte     // of the proxy, for links
	Keeper      *keeper.Client
	Relay       Relay
	Secret      func(s *state.State, system, name string) []byte
	Log         *slog.Logger

	CloseNodePorts bool // as in routing.Table
}

// Network follows the State by which the agent acts.
type Network struct {
	cfg     Config
	files   *files
	ports   func() Ports
	changed chan struct{} // capacity 1: wanted has changed
	awaited chan struct{} // capacity 1: a step waits
	ended   chan struct{}

	mu      sync.Mutex // guards what follows
	wanted  input
	applied input
	passed  chan struct{} // closed and replaced when applied is set
	status  health.Proxy

	certificates routing.Certificates // as the proxy has them
}

// input is all that the agent contributes to a pass.
type input struct {
	version  uint64
	state    *state.State
	ill      map[string]string
	keeper   string // its boot id
	renewals int    // counts the calls of KeeperRenewed
}

// New returns a Network that does nothing before Run.
func New(cfg Config) *Network {
	return &Network{cfg: cfg, files: newFiles(proxy.Home(cfg.Dir), cfg.Credentials),
		ports:   sync.OnceValue(func() Ports { return cfg.Ports.withDefaults(context.Background()) }),
		changed: make(chan struct{}, 1), awaited: make(chan struct{}, 1), ended: make(chan struct{}), passed: make(chan struct{})}
}

// Follow has a State put into force soon. ill has the keys of the instances here whose health check fails.
// For a new generation or keeper it waits, because a closed port must be closed before the agent opens its address.
func (n *Network) Follow(ctx context.Context, s *state.State, ill map[string]string) {
	n.mu.Lock()
	before := n.wanted
	boot, sameKeys := n.cfg.Keeper.Boot(), func(_, _ string) bool { return true }
	if boot == before.keeper && before.state != nil && before.state.Newer(s) { // a step has overtaken the agent's loop
		s = before.state
	}
	if s != n.wanted.state || boot != n.wanted.keeper || !maps.EqualFunc(ill, n.wanted.ill, sameKeys) {
		n.wanted = input{n.wanted.version + 1, s, ill, boot, before.renewals}
		signal(n.changed)
	}
	n.mu.Unlock()
	if boot != before.keeper || s.Specs != before.state.Specs {
		n.Await(ctx, s)
	}
}

// KeeperRenewed has the rules sent again, because the keeper's earlier program may have ignored parts of them.
func (n *Network) KeeperRenewed() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.wanted.state != nil {
		n.wanted.version++
		n.wanted.renewals++
		signal(n.changed)
	}
}

// Await returns when a State that was given to Follow is in force, or when that has failed. A failure is a problem of the node,
// and stops no service.
func (n *Network) Await(ctx context.Context, s *state.State) {
	for {
		n.mu.Lock()
		applied, wanted, passed := n.applied, n.wanted, n.passed
		n.mu.Unlock()
		if applied.version == wanted.version || applied.keeper == wanted.keeper && !s.Newer(applied.state) {
			return
		}
		signal(n.awaited)
		select {
		case <-passed:
		case <-n.ended:
			return
		case <-ctx.Done():
			return
		}
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

const (
	// A pass costs time for each route. Unless a step waits, a rest after it makes one pass of a burst of changes.
	restPerRoute = 200 * time.Microsecond
	maxRest      = time.Second

	firstRetry = 20 * time.Millisecond
	lastRetry  = 5 * time.Second
)

// Run works until ctx ends. What it has set stays in force afterwards.
func (n *Network) Run(ctx context.Context) error {
	defer close(n.ended)
	a, retry := n.newApplier(), wait.Backoff{First: firstRetry, Most: lastRetry}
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
		n.record(in, status)
		next := a.hosts.expiry
		if !complete {
			next = time.Now().Add(retry.Next())
		}
		wait.For(ctx, min(time.Duration(len(a.stored.Table.Routes))*restPerRoute, maxRest), n.awaited)
		wait.Until(ctx, next, n.changed, n.cfg.Relay.Outdated(), a.hosts.answered)
	}
	return nil
}

func (n *Network) record(in input, status health.Proxy) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if status.Fault != "" && n.status.Fault == "" {
		n.cfg.Log.Warn("cannot set the routes between services", "err", status.Fault)
	}
	close(n.passed)
	n.applied, n.status, n.passed = in, status, make(chan struct{})
}

// Status says where the ingress listens, and what is wrong.
func (n *Network) Status(ctx context.Context) health.Proxy {
	n.mu.Lock()
	status := n.status
	n.mu.Unlock()
	if process, err := n.cfg.Keeper.Proxy(ctx); err == nil {
		status.Crashes, status.LastCrash = process.Crashes, process.LastCrash
	}
	return status
}

// IngressPorts returns the ports on which this node serves ingresses, if it has any.
func (n *Network) IngressPorts() (http, https int) { return n.ports().HTTP, n.ports().HTTPS }

// SetFloating gives the node's claims on floating addresses to its keeper.
func (n *Network) SetFloating(ctx context.Context, claims floating.Claims) (map[netip.Addr]floating.Status, error) {
	return n.cfg.Keeper.SetFloating(ctx, claims)
}

// Stats returns the counts of the proxy.
func (n *Network) Stats(ctx context.Context) (proxy.Stats, error) { return n.files.home.Stats(ctx) }

// SetCertificates returns when the proxy serves these certificates and challenges, or will when it starts.
func (n *Network) SetCertificates(ctx context.Context, c routing.Certificates) error {
	err := n.files.publish(ctx, proxy.FileCertificates, c)
	if err == nil {
		n.mu.Lock()
		n.certificates = c
		n.mu.Unlock()
	}
	return err
}
