package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/node/net/forward"
	"github.com/isonomia-mesh/isonomia/node/net/ingress"
	"github.com/isonomia-mesh/isonomia/node/net/resolver"
)

// maxDrainTime is how long a replaced proxy keeps its connections open. Most database connection pools renew their connections within this time.
const maxDrainTime = time.Hour

type proxyProcess struct {
	log      *slog.Logger
	forward  *forward.Forwarder
	ingress  *ingress.Server
	resolver *resolver.Resolver
	systems  atomic.Pointer[map[netip.Addr]string] // system names, by the local address at which each system's DNS queries arrive
	draining atomic.Bool
	serving  sync.WaitGroup
}

// newProxyProcess loads the configuration files from the working directory. A damaged file disables only its own features, until it is resent.
func newProxyProcess(log *slog.Logger) (*proxyProcess, error) {
	credentials, err := os.ReadFile(string(FileIdentity))
	if err != nil {
		return nil, err
	}
	p := &proxyProcess{log: log, resolver: resolver.New(resolver.MachineUpstreams)}
	if p.forward, err = forward.New(forward.Config{Credentials: credentials, Dir: ".", Log: log}); err != nil {
		return nil, err
	}
	p.ingress = ingress.New(ingress.Config{Dialer: p.forward, Mirrors: p.forward, Senders: p.forward, LogDir: accessLogDir, Packages: packagesDir, Log: log,
		RelayApproval: sendApproval})
	p.systems.Store(new(map[netip.Addr]string))
	for _, name := range []File{FileRoutes, FileCertificates} {
		content, err := os.ReadFile(string(name))
		if err == nil {
			err = p.loadConfigFile(name, content)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			log.Error("reading a configuration file of the proxy failed", "file", name, "err", err)
		}
	}
	return p, nil
}

// loadConfigFile applies the content of a configuration file. It ignores unknown file names, which come from later releases.
func (p *proxyProcess) loadConfigFile(name File, content []byte) error {
	switch name {
	case FileRoutes:
		var r Routes
		if err := json.Unmarshal(content, &r); err != nil {
			return err
		}
		systems := map[netip.Addr]string{}
		for _, name := range r.Table.AllNames() {
			systems[routing.ResolverAddress(name.System)], systems[routing.InternalResolverAddress(name.System)] = name.System, name.System
		}
		p.ingress.SetUnbound(r.Unbound)
		p.ingress.SetSites(r.Sites) // set the sites before the routing table, so that a request whose route disappears finds the site's new service
		p.forward.SetTable(r.Table)
		p.resolver.SetNames(r.Table.AllNames())
		p.resolver.SetCopies(r.Table.Copies)
		p.systems.Store(&systems)
	case FileCertificates:
		var c routing.Certificates
		if err := json.Unmarshal(content, &c); err != nil {
			return err
		}
		p.ingress.SetChallenges(c.Challenges)
		p.ingress.SetLacking(c.Lacking)
		err := p.ingress.SetCertificates(c.Certificates)
		p.ingress.SetApprovedHosts(c.Approved)
		return err
	}
	return nil
}

func (p *proxyProcess) systemAtLocalAddress(local netip.Addr) string {
	return (*p.systems.Load())[local]
}

// run serves the sockets that the keeper (process supervisor) sends, until the channel is closed. It then waits for the open connections to end.
func (p *proxyProcess) run(channel *net.UnixConn) error {
	ctx, cut := context.WithCancel(context.Background())
	defer cut()
	sockets := map[string]handoff.Socket{}
	for {
		s, err := handoff.Receive(channel)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("receive a socket from the keeper process: %w", err)
		}
		sockets[s.Name].Close()
		delete(sockets, s.Name)
		if s.TCP != nil || s.UDP != nil {
			sockets[s.Name] = s
			p.serveSocket(ctx, s)
		}
	}
	p.log.Info("the proxy drains: it accepts no new connections, and exits when the open ones have ended")
	p.draining.Store(true)
	time.AfterFunc(maxDrainTime, cut)
	delete(sockets, SocketHTTP3) // leave this UDP socket open, because established QUIC connections still use it
	for _, s := range sockets {
		s.Close()
	}
	p.ingress.Shutdown(ctx)
	p.serving.Wait()
	p.forward.Close()
	return nil
}

// serveSocket passes a socket to the forwarder, the ingress or the resolver. Connections survive the closing of their listener, but end with ctx.
func (p *proxyProcess) serveSocket(ctx context.Context, s handoff.Socket) {
	logged := func(serve func() error) {
		p.serving.Go(func() {
			// Accept returns EINVAL on a listener that the keeper (process supervisor) has shut down.
			if err := serve(); err != nil && !errors.Is(err, net.ErrClosed) && !errors.Is(err, syscall.EINVAL) {
				p.log.Warn("the proxy has stopped serving a socket", "socket", s.Name, "err", err)
			}
		})
	}
	switch s.Name {
	case SocketFront:
		p.serving.Go(func() { p.forward.ServeFront(ctx, s.TCP) })
		p.serving.Go(func() { p.forward.ServeDatagrams(ctx, s.UDP) })
	case SocketLink:
		p.serving.Go(func() { p.forward.ServeLinks(ctx, s.TCP) })
	case SocketDNS:
		logged(func() error { return p.resolver.Serve(s.TCP, p.systemAtLocalAddress) })
		logged(func() error { return p.resolver.ServePacket(s.UDP, p.systemAtLocalAddress) })
	case SocketHTTP:
		logged(func() error { return p.ingress.ServePlain(s.TCP) })
	case SocketHTTPS:
		logged(func() error { return p.ingress.ServeTLS(s.TCP) })
	case SocketHTTP3:
		logged(func() error { return p.ingress.ServeQUIC(s.UDP) })
	default:
		if index, ok := parseSlotSocketName(s.Name); ok {
			p.serving.Go(func() { p.forward.ServeSlots(ctx, s.TCP, index) })
			p.serving.Go(func() { p.forward.ServeSlotDatagrams(ctx, s.UDP, index) })
		}
		if target, ok := parseSharedSocketName(s.Name); ok {
			p.serving.Go(func() { p.forward.ServeShared(ctx, s.TCP, target) })
			if s.UDP != nil {
				p.serving.Go(func() { p.forward.ServeSharedDatagrams(ctx, s.UDP, target) })
			}
		}
	}
}
