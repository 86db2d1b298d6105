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

	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/node/internal/net/forward"
	"github.com/isonomia-mesh/isonomia/node/internal/net/ingress"
	"github.com/isonomia-mesh/isonomia/node/internal/net/resolver"
)

// maxDrain is how long a replaced proxy keeps its connections. Most pools of database connections renew theirs within that time.
const maxDrain = time.Hour

// process joins the parts of a proxy.
type process struct {
	log      *slog.Logger
	forward  *forward.Forwarder
	ingress  *ingress.Server
	resolver *resolver.Resolver
	systems  atomic.Pointer[map[netip.Addr]string] // by the address at which their DNS queries arrive
	draining atomic.Bool
	serving  sync.WaitGroup
}

// open reads the files in the working directory. One that is damaged stops only what needs it, until the agent sends it again.
func open(log *slog.Logger) (*process, error) {
	credentials, err := os.ReadFile(string(FileIdentity))
	if err != nil {
		return nil, err
	}
	p := &process{log: log, resolver: resolver.New(resolver.MachineUpstreams)}
	if p.forward, err = forward.New(forward.Config{Credentials: credentials, Dir: ".", Log: log}); err != nil {
		return nil, err
	}
	p.ingress = ingress.New(ingress.Config{Dialer: p.forward, Mirrors: p.forward, Senders: p.forward, LogDir: accessLogDir, Packages: packagesDir, Log: log})
	p.systems.Store(new(map[netip.Addr]string))
	for _, name := range []File{FileRoutes, FileCertificates} {
		content, err := os.ReadFile(string(name))
		if err == nil {
			err = p.load(name, content)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			log.Error("reading a configuration file of the proxy failed", "file", name, "err", err)
		}
	}
	return p, nil
}

// load ignores the files of later releases.
func (p *process) load(name File, content []byte) error {
	switch name {
	case FileRoutes:
		var r Routes
		if err := json.Unmarshal(content, &r); err != nil {
			return err
		}
		systems := map[netip.Addr]string{}
		for _, name := range r.Table.AllNames() {
			systems[routing.ResolverAddress(name.System)] = name.System
		}
		p.ingress.SetUnbound(r.Unbound)
		p.ingress.SetSites(r.Sites) // first, so that a request whose route ends finds the site's new service
		p.forward.SetTable(r.Table)
		p.resolver.SetNames(r.Table.AllNames())
		p.systems.Store(&systems)
	case FileCertificates:
		var c routing.Certificates
		if err := json.Unmarshal(content, &c); err != nil {
			return err
		}
		p.ingress.SetChallenges(c.Challenges)
		p.ingress.SetLacking(c.Lacking)
		return p.ingress.SetCertificates(c.Certificates)
	}
	return nil
}

func (p *process) systemAt(local netip.Addr) string { return (*p.systems.Load())[local] }

// run serves the keeper's sockets until it closes the channel, and then drains.
func (p *process) run(channel *net.UnixConn) error {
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
			p.serve(ctx, s)
		}
	}
	p.log.Info("the proxy drains: it accepts no new connections, and exits when the open ones have ended")
	p.draining.Store(true)
	time.AfterFunc(maxDrain, cut)
	delete(sockets, SocketHTTP3) // its connections need it
	for _, s := range sockets {
		s.Close()
	}
	p.ingress.Shutdown(ctx)
	p.serving.Wait()
	p.forward.Close()
	return nil
}

// serve gives a socket to its part. Connections outlast their socket, but not ctx.
func (p *process) serve(ctx context.Context, s handoff.Socket) {
	logged := func(serve func() error) {
		p.serving.Go(func() {
			// A listener that the keeper has shut down gives EINVAL.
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
		logged(func() error { return p.resolver.Serve(s.TCP, p.systemAt) })
		logged(func() error { return p.resolver.ServePacket(s.UDP, p.systemAt) })
	case SocketHTTP:
		logged(func() error { return p.ingress.ServePlain(s.TCP) })
	case SocketHTTPS:
		logged(func() error { return p.ingress.ServeTLS(s.TCP) })
	case SocketHTTP3:
		logged(func() error { return p.ingress.ServeQUIC(s.UDP) })
	default:
		if index, ok := slotFront(s.Name); ok {
			p.serving.Go(func() { p.forward.ServeSlots(ctx, s.TCP, index) })
			p.serving.Go(func() { p.forward.ServeSlotDatagrams(ctx, s.UDP, index) })
		}
		if target, ok := sharedTarget(s.Name); ok {
			p.serving.Go(func() { p.forward.ServeShared(ctx, s.TCP, target) })
			if s.UDP != nil {
				p.serving.Go(func() { p.forward.ServeSharedDatagrams(ctx, s.UDP, target) })
			}
		}
	}
}
