package keeper

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	opSetProxy = "set_proxy"
	opProxy    = "proxy"

	proxyMinRestartDelay = 20 * time.Millisecond
	proxyMaxRestartDelay = 5 * time.Second
	proxyStableAfter     = time.Minute // the proxy's earlier crashes are forgotten after this long without a crash
)

// ProxyStatus is what the keeper knows about the node's proxy.
type ProxyStatus struct {
	PID       int               `json:"pid,omitempty"`       // the proxy process that accepts new connections, or 0 if none runs
	Listening map[string]string `json:"listening,omitempty"` // HOST:PORT by the name of the socket
	Failed    map[string]string `json:"failed,omitempty"`    // why a socket could not be opened, by its name
	Crashes   int               `json:"crashes,omitempty"`   // number of recent crashes in quick succession
	LastCrash string            `json:"last_crash,omitempty"`
}

// SetProxy has the keeper hold exactly these sockets, and run the proxy as soon as a client arrives at one. A socket that is
// given as before stays open; one that failed is tried again. Without sockets the proxy drains and ends.
func (c *Client) SetProxy(ctx context.Context, sockets map[string]ProxySocket) (ProxyStatus, error) {
	r, err := c.call(ctx, request{Op: opSetProxy, ProxySockets: sockets})
	return r.Proxy, err
}

// Proxy returns the status of the proxy.
func (c *Client) Proxy(ctx context.Context) (ProxyStatus, error) {
	r, err := c.call(ctx, request{Op: opProxy})
	return r.Proxy, err
}

// proxySupervisor holds the sockets of the node's proxy, and runs it on demand: see node/net/proxy.
type proxySupervisor struct {
	prepare     func() // called before each start of the proxy process
	dir         string
	children    *children
	log         *slog.Logger
	supervisors sync.WaitGroup

	mu        sync.Mutex // guards what follows; taken before children.mu
	sockets   map[string]proxyListener
	failed    map[string]string
	processes map[int]string // control socket names by pid, including proxies that are draining
	pid       int            // the proxy process that currently serves the sockets
	channel   *net.UnixConn  // the connection on which sockets are passed to the running proxy process
	watch     *os.File       // becomes readable when a client connects; nil while a proxy runs
	pause     wait.Backoff
	notBefore time.Time
	crashes   int
	lastCrash string
	closed    bool
}

func newProxy(dir string, c *children, log *slog.Logger, prepare func()) *proxySupervisor {
	return &proxySupervisor{prepare: prepare, dir: dir, children: c, log: log, sockets: map[string]proxyListener{}, processes: map[int]string{},
		pause: wait.Backoff{First: proxyMinRestartDelay, Most: proxyMaxRestartDelay}}
}

func (p *proxySupervisor) setSockets(wanted map[string]ProxySocket) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	for name, have := range p.sockets {
		if wanted[name] != have.Spec {
			delete(p.sockets, name)
			p.sendSocket(name)
			if have.Spec.TCP { // stop listening now, because a service may want the port before the proxy has closed its copy of the socket
				_ = unix.Shutdown(have.FDs[0], unix.SHUT_RD)
			}
			have.close()
		}
	}
	p.failed = map[string]string{}
	for name, spec := range wanted {
		if _, have := p.sockets[name]; have {
			continue
		}
		s, err := spec.open()
		if err != nil {
			p.failed[name] = err.Error()
			continue
		}
		p.sockets[name] = s
		p.sendSocket(name)
	}
	if len(p.sockets) == 0 {
		p.drain()
	}
	p.startOnFirstClient()
}

// sendSocket gives a socket to the running proxy, or takes it back. Called with mu held.
func (p *proxySupervisor) sendSocket(name string) {
	if p.channel == nil {
		return
	}
	if err := handoff.Send(p.channel, name, p.sockets[name].FDs); err != nil {
		p.log.Warn("cannot pass a socket to the proxy process; killing the proxy", "error", err)
		p.children.signal(p.pid, syscall.SIGKILL)
	}
}

// drain tells the running proxy to finish its open connections and exit. Called with mu held.
func (p *proxySupervisor) drain() {
	if p.channel != nil {
		_ = p.channel.Close()
	}
	p.channel, p.pid = nil, 0
}

// startOnFirstClient arranges to start the proxy when a client connects, unless it runs. It cancels an earlier call. Called with mu held.
func (p *proxySupervisor) startOnFirstClient() {
	if p.watch != nil {
		_ = p.watch.Close()
		p.watch = nil
	}
	if p.pid != 0 || len(p.sockets) == 0 {
		return
	}
	watch, err := watchSockets(p.sockets)
	if err != nil {
		p.log.Warn("cannot watch the proxy's ports for a first connection, so the proxy process is started without waiting for a client", "error", err)
	}
	p.watch = watch
	time.AfterFunc(time.Until(p.notBefore), func() {
		awaitReadable(watch)
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.watch != watch || p.pid != 0 || len(p.sockets) == 0 {
			return
		}
		if err := p.start(); err != nil {
			p.recordCrash(err.Error())
		}
		p.startOnFirstClient()
	})
}

// start runs this program as the proxy, which gives up root by itself: its user may have no access to the program's file.
// Called with mu held.
func (p *proxySupervisor) start() error {
	p.prepare()
	ours, theirs, err := handoff.Pair()
	if err != nil {
		return err
	}
	defer theirs.Close()
	name := fmt.Sprintf("%x%s", randomBytes(), handoff.ControlSuffix)
	pid, exit, err := p.fork(theirs, name)
	if err != nil {
		p.removeControlSocket(name)
		return errors.Join(err, ours.Close())
	}
	p.pid, p.channel = pid, ours
	p.superviseProcess(pid, name, exit)
	for name := range p.sockets {
		p.sendSocket(name)
	}
	return nil
}

// fork starts the proxy process. It works on a full disk, because the proxy serves without a log or a control socket.
func (p *proxySupervisor) fork(channel *os.File, controlName string) (int, <-chan syscall.WaitStatus, error) {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return 0, nil, err
	}
	defer null.Close()
	orNull := func(f *os.File, err error) *os.File {
		if err != nil {
			p.log.Warn("cannot open the log file or the control socket of the proxy process; starting the proxy anyway", "error", err)
			return null
		}
		return f
	}
	log := orNull(os.OpenFile(filepath.Join(p.dir, handoff.LogName), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600))
	control := orNull(openProxyControlSocket(handoff.Dir(p.dir), controlName))
	defer closeAll([]*os.File{log, control})
	attr := &syscall.ProcAttr{Dir: "/", Sys: &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL},
		Files: []uintptr{null.Fd(), log.Fd(), log.Fd(), handoff.ChannelFD: channel.Fd(), handoff.ControlFD: control.Fd()}}
	return p.children.fork("/proc/self/exe", []string{os.Args[0], "proxy", p.dir}, attr, -1, nil)
}

func openProxyControlSocket(dir, name string) (f *os.File, err error) {
	err = underDir(dir, name, func(path string) error {
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
		if err != nil {
			return err
		}
		defer l.Close()
		l.SetUnlinkOnClose(false)
		f, err = l.File()
		return err
	})
	return f, err
}

func (p *proxySupervisor) removeControlSocket(name string) {
	_ = os.Remove(filepath.Join(handoff.Dir(p.dir), name))
}

// superviseProcess tracks a proxy process until it exits, and kills it if it hangs. Called with mu held.
func (p *proxySupervisor) superviseProcess(pid int, control string, exit <-chan syscall.WaitStatus) {
	p.processes[pid] = control
	began := time.Now()
	running, ended := context.WithCancel(context.Background())
	p.supervisors.Go(func() {
		if awaitProxyHang(running, handoff.Dir(p.dir), control, proxyProbeTimeout) {
			p.log.Warn("killing a proxy that does not answer", "pid", pid)
			p.children.signal(pid, syscall.SIGKILL)
		}
	})
	p.supervisors.Go(func() {
		ws := <-exit
		ended()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.removeControlSocket(control)
		delete(p.processes, pid)
		if pid == p.pid {
			p.drain()
			p.recordCrash(activate.Exit{Code: ws.ExitStatus(), Signal: max(0, int(ws.Signal())), After: time.Since(began)}.String())
			p.startOnFirstClient()
		}
	})
}

// recordCrash counts a crash, and delays the next start. Called with mu held.
func (p *proxySupervisor) recordCrash(how string) {
	if time.Since(p.notBefore) > proxyStableAfter {
		p.crashes = 0
		p.pause.Reset()
		p.log.Warn("the proxy process has failed, and will be restarted when the next client connects", "how", how)
	}
	p.crashes++
	p.lastCrash, p.notBefore = how, time.Now().Add(p.pause.Next())
}

func (p *proxySupervisor) status() ProxyStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	st := ProxyStatus{PID: p.pid, Listening: map[string]string{}, Failed: p.failed}
	for name, s := range p.sockets {
		st.Listening[name] = s.Address
	}
	if time.Since(p.notBefore) <= proxyStableAfter {
		st.Crashes, st.LastCrash = p.crashes, p.lastCrash
	}
	return st
}

// proxyShutdownGrace is how long the proxy may finish requests when the keeper ends. The node's own services have stopped by then.
const proxyShutdownGrace = time.Second

func (p *proxySupervisor) close() {
	p.setSockets(nil)
	p.mu.Lock()
	p.closed = true
	pids := slices.Collect(maps.Keys(p.processes))
	p.mu.Unlock()
	kill := time.AfterFunc(proxyShutdownGrace, func() {
		for _, pid := range pids {
			p.children.signal(pid, syscall.SIGKILL)
		}
	})
	defer kill.Stop()
	ended := make(chan struct{})
	go func() { p.supervisors.Wait(); close(ended) }()
	wait.For(context.Background(), killPatience, ended)
}

// proxyHandover describes the proxy to the keeper's next binary during an upgrade. It omits the channel: exec closes that, so the old proxy drains,
// and the next client starts a proxy from the new binary.
type proxyHandover struct {
	Sockets   map[string]proxyListener `json:"sockets,omitempty"`
	Processes map[int]string           `json:"processes,omitempty"`
}

// prepareHandover describes the proxy for the keeper's next binary. Called with mu and children.mu held.
func (p *proxySupervisor) prepareHandover(open *inheritance) (kept proxyHandover, err error) {
	kept = proxyHandover{Sockets: map[string]proxyListener{}, Processes: maps.Clone(p.processes)}
	maps.DeleteFunc(kept.Processes, func(pid int, _ string) bool { return p.children.live[pid] == nil })
	for name, s := range p.sockets {
		s.FDs = slices.Clone(s.FDs)
		for i, fd := range s.FDs {
			if s.FDs[i], err = open.add(fd); err != nil {
				return kept, err
			}
		}
		kept.Sockets[name] = s
	}
	return kept, nil
}

func (kept proxyHandover) closeOnExec() {
	for _, s := range kept.Sockets {
		for _, fd := range s.FDs {
			unix.CloseOnExec(fd)
		}
	}
}

// adoptHandover takes over the proxy after an in-place upgrade of the keeper, and removes the control sockets of dead proxies.
func (p *proxySupervisor) adoptHandover(w *will) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w != nil {
		maps.Copy(p.sockets, w.Proxy.Sockets)
		for pid, control := range w.Proxy.Processes {
			p.superviseProcess(pid, control, p.children.adopt(pid))
		}
	}
	for _, name := range handoff.Controls(p.dir) {
		if !slices.Contains(slices.Collect(maps.Values(p.processes)), name) {
			p.removeControlSocket(name)
		}
	}
	p.startOnFirstClient()
}
