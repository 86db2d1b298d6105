package keeper

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

const (
	maxConns     = 1024
	writeTimeout = 10 * time.Second // of one frame: a client that does not read is cut off
	helloTimeout = 10 * time.Second
	killPatience = 10 * time.Second // how long a shutdown waits for killed processes to be gone
)

// socketPath returns where the keeper of dir listens.
func socketPath(dir string) string { return filepath.Join(dir, "keeper.sock") }

// listen binds DIR/keeper.sock for its owner only. It briefly changes the process's umask: call it before other goroutines create files.
func listen(dir string) (*net.UnixListener, error) {
	if err := os.Remove(socketPath(dir)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("remove old socket: %w", err)
	}
	defer unix.Umask(unix.Umask(0o077))
	var l *net.UnixListener
	err := underDir(dir, "keeper.sock", func(p string) (err error) {
		l, err = net.ListenUnix("unix", &net.UnixAddr{Name: p, Net: "unix"})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("listen in %q: %w", dir, err)
	}
	l.SetUnlinkOnClose(false) // its path goes through a descriptor that is closed by now
	return l, nil
}

// server speaks the protocol to any number of clients.
type server struct {
	k    *keeper
	l    *net.UnixListener
	boot string
	quit chan struct{} // closed by a shutdown

	replacing sync.Mutex // held by the one request that tries it

	once  sync.Once
	conns sync.WaitGroup
	mu    sync.Mutex
	open  map[*net.UnixConn]struct{}
}

// serve accepts until l is closed, then closes all connections and waits for their handlers.
func (s *server) serve(l *net.UnixListener) {
	for {
		c, err := l.AcceptUnix()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				break
			}
			time.Sleep(10 * time.Millisecond) // out of descriptors: some will come back
			continue
		}
		if !s.add(c) {
			c.Close()
			continue
		}
		s.conns.Go(func() {
			defer s.remove(c)
			if err := s.converse(c); err != nil {
				s.k.log.Debug("connection ended", "error", err)
			}
		})
	}
	s.mu.Lock()
	for c := range s.open {
		c.Close()
	}
	s.mu.Unlock()
	s.conns.Wait()
}

func (s *server) add(c *net.UnixConn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open) >= maxConns {
		return false
	}
	s.open[c] = struct{}{}
	return true
}

func (s *server) remove(c *net.UnixConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, c)
	c.Close()
}

// checkClient refuses other users, and services. Without root, services have the keeper's uid, and are recognised as its descendants.
func checkClient(c *net.UnixConn) error {
	if err := unixnet.CheckPeer(c); err != nil || os.Geteuid() == 0 {
		return err
	}
	p, err := unixnet.PeerOf(c)
	if err != nil {
		return err
	}
	defer p.Close()
	below, err := p.Below(os.Getpid())
	if below {
		return fmt.Errorf("refused a connection from process %d, because the process belongs to a service", p.PID)
	}
	return err
}

// converse serves one client until it goes.
func (s *server) converse(c *net.UnixConn) error {
	if err := checkClient(c); err != nil {
		return err
	}
	_ = c.SetReadDeadline(time.Now().Add(helloTimeout))
	if err := s.hello(c); err != nil {
		return err
	}
	_ = c.SetReadDeadline(time.Time{})
	for {
		body, err := readFrame(c)
		if err != nil {
			return err
		}
		req, err := parseRequest(body)
		if err == nil && req.Op == opWatch {
			return s.stream(c, req.ID)
		}
		if err == nil && req.Op == opCallers {
			return s.streamCallers(c)
		}
		if err == nil {
			err = s.answer(c, req)
		}
		if err != nil {
			err = send(c, reply{Error: toWire(err)})
		}
		if err != nil {
			return err
		}
	}
}

// hello agrees on the highest version that both speak.
func (s *server) hello(c *net.UnixConn) error {
	body, err := readFrame(c)
	if err != nil {
		return err
	}
	req, err := parseRequest(body)
	if err == nil && req.Op != opHello {
		err = fmt.Errorf("%w: %s before hello", ErrBadRequest, req.Op)
	}
	version := min(req.Max, maxVersion)
	if err == nil && (version < minVersion || version < req.Min) {
		err = fmt.Errorf("%w: the keeper process supports versions %d to %d, and the client %d to %d", ErrVersion, minVersion, maxVersion, req.Min, req.Max)
	}
	if err != nil {
		return errors.Join(err, send(c, reply{Error: toWire(err)}))
	}
	s.k.loadLogLimits()
	return send(c, reply{Version: version, PID: os.Getpid(), Boot: s.boot})
}

func send(c *net.UnixConn, r reply) error {
	_ = c.SetWriteDeadline(time.Now().Add(writeTimeout))
	return writeFrame(c, r)
}

// answer handles one request. The error is for the client.
func (s *server) answer(c *net.UnixConn, req request) error {
	switch req.Op {
	case opStart:
		st, err := s.k.start(*req.Spec)
		if err != nil {
			return err
		}
		return send(c, reply{Status: &st})
	case opArm:
		st, err := s.k.arm(*req.Spec)
		if err != nil {
			return err
		}
		return send(c, reply{Status: &st})
	case opList:
		return sendList(c, s.k.list(req.Prefix), false)
	case opHeld:
		return send(c, reply{Held: s.k.heldRecords(req.ID, req.After)})
	case opStop, opTail, opPause, opMemory:
		return s.answerOne(c, req)
	case opSetAddress, opDropAddress, opAddresses, opConnections, opUsage:
		return s.answerAddress(c, req)
	case opSetProxy:
		s.k.proxy.setSockets(req.ProxySockets)
		fallthrough
	case opProxy:
		return send(c, reply{Proxy: s.k.proxy.status()})
	case opSetFloating:
		return send(c, reply{Floating: s.k.floating.Follow(req.Floating)})
	case opMeasure:
		return s.handleMeasureRequest(c)
	case opKills:
		return send(c, reply{Kills: s.k.kills.reportKills()})
	case opRedirects:
		err := s.k.network.test()
		if feature.IsTransient(err) {
			return err
		}
		return send(c, reply{Redirects: err == nil})
	case opSetNetwork:
		s.k.openProxyDialSocket() // the ingresses of other nodes ask about connections from here
		if err := s.k.network.receiveTableChunk(req.ID, req.Part); err != nil {
			return err
		}
	case opEnvironment:
		env, err := s.k.environment(req.ID)
		if err != nil {
			return err
		}
		return send(c, reply{Environment: env})
	case opOwner:
		id, err := s.k.owner(req.PID)
		if err != nil {
			return err
		}
		return send(c, reply{ID: id})
	case opForget:
		if err := s.k.forget(req.ID); err != nil {
			return err
		}
	case opLease:
		if err := req.Lease.check(Boottime()); err != nil {
			return err
		}
		if err := s.k.lease.renew(*req.Lease); err != nil {
			return err
		}
		s.k.enforceLease() // before the answer: the agent may stop a start next, which must be thawed by then
	case opExtend:
		until := s.k.lease.setExtensions(req.Extensions)
		s.k.enforceLease()
		return send(c, reply{LeasedUntil: until})
	case opCutLease:
		if err := req.Lease.check(Boottime()); err != nil {
			return err
		}
		if err := s.k.lease.cut(*req.Lease); err != nil {
			return err
		}
	case opReplace:
		return s.replace(req.Program)
	case opShutdown:
		s.k.stopAll(req.graceOf)
		defer s.once.Do(func() { close(s.quit) })
	default:
		return fmt.Errorf("%w: %s", ErrBadRequest, req.Op)
	}
	return send(c, reply{})
}

// answerOne handles a request about one known start.
func (s *server) answerOne(c *net.UnixConn, req request) error {
	if req.Op == opStop && s.k.disarm(req.ID) {
		return send(c, reply{})
	}
	in, err := s.k.find(req.ID)
	if err != nil {
		return err
	}
	if req.Op == opTail {
		return send(c, reply{Lines: in.lastOutput(req.Lines)})
	}
	if req.Op == opMemory {
		return send(c, reply{Memory: in.memory()})
	}
	if req.Op == opPause {
		if err := in.pause(req.Grace); err != nil {
			return err
		}
		return send(c, reply{})
	}
	_ = in.pause(0) // a paused process cannot handle its stop signal
	in.stop(req.Grace)
	return send(c, reply{})
}

// answerAddress handles a request about addresses.
func (s *server) answerAddress(c *net.UnixConn, req request) error {
	switch t := s.k.addresses; req.Op {
	case opSetAddress:
		if err := s.k.setAddress(*req.Address); err != nil {
			return err
		}
	case opDropAddress:
		t.Drop(req.Address.Host, req.Address.Port)
	case opConnections:
		in, err := s.k.find(req.ID)
		if err != nil {
			return err
		}
		n, err := t.Connections(req.ID, slices.Collect(maps.Values(in.spec.Ports)))
		if err != nil {
			return err
		}
		return send(c, reply{Connections: n})
	case opUsage:
		u, ok, err := t.Usage(req.Address.Host, req.Address.Port)
		if err != nil {
			return err
		}
		if !ok {
			return fmt.Errorf("%w: address %s:%d", ErrUnknownID, req.Address.Host, req.Address.Port)
		}
		return send(c, reply{Usage: &u})
	case opAddresses:
		if of := req.Address; of != nil {
			r := reply{}
			if st, ok := t.Get(of.Host, of.Port); ok {
				r.Addresses = []AddressStatus{st}
			}
			return send(c, r)
		}
		list := t.List()
		for ; len(list) > listChunk; list = list[listChunk:] {
			if err := send(c, reply{Addresses: list[:listChunk], More: true}); err != nil {
				return err
			}
		}
		return send(c, reply{Addresses: list})
	}
	return send(c, reply{})
}

// sendList sends list in as many frames as it takes. more says that further replies follow.
func sendList(c *net.UnixConn, list []Status, more bool) error {
	for len(list) > listChunk {
		if err := send(c, reply{List: list[:listChunk], More: true}); err != nil {
			return err
		}
		list = list[listChunk:]
	}
	return send(c, reply{List: list, More: more})
}

// stream sends every change until the client disconnects.
func (s *server) stream(c *net.UnixConn, id string) error {
	w := s.k.watch(id)
	defer s.k.unwatch(w)
	gone := s.gone(c)
	for {
		if err := sendList(c, s.k.news(w), true); err != nil {
			return err
		}
		select {
		case <-gone:
			return nil
		case <-w.wake:
		}
	}
}

// gone returns a channel that is closed when the client of a stream disconnects.
func (s *server) gone(c *net.UnixConn) <-chan struct{} {
	gone := make(chan struct{})
	s.conns.Go(func() {
		defer close(gone)
		_, _ = c.Read(make([]byte, 1))
	})
	return gone
}

// streamCallers sends the ports at which a client waits, whenever they change, until c is closed.
func (s *server) streamCallers(c *net.UnixConn) error {
	changed, stop := s.k.addresses.WatchWaiting()
	defer stop()
	gone := s.gone(c)
	for {
		if err := send(c, reply{Callers: s.k.addresses.Waiting()}); err != nil {
			return err
		}
		select {
		case <-gone:
			return nil
		case <-changed:
		}
	}
}
