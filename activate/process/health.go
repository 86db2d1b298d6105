package process

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// maxProbeOutput is how much of what a probe says is kept, in bytes.
const maxProbeOutput = 4096

// probe checks an instance once, and returns nil if it is healthy. pid is the instance's main process; 0: unknown.
type probe func(ctx context.Context, pid int) error

// newProbe returns the probe of the spec's health check, which is not nil and not Notify.
func newProbe(in activate.Instance) (probe, error) {
	h := in.Spec.Health
	set := 0
	for _, is := range []bool{h.HTTP != "", h.TCP, len(h.Command) > 0, h.Notify} {
		if is {
			set++
		}
	}
	if set != 1 {
		return nil, fmt.Errorf("health check of %q: %d of http, tcp, command and notify are set, but exactly one is required", in.Service, set)
	}
	switch {
	case h.Notify:
		return nil, nil
	case len(h.Command) > 0:
		check, err := probeCommand(in)
		explain := func(err error) error { return explainImageHealthError(h, in.Spec.OfCompose, err) }
		return func(ctx context.Context, pid int) error { return explain(check(ctx, pid)) }, explain(err)
	}
	name, err := healthPort(in)
	if err != nil {
		return nil, err
	}
	if h.TCP {
		return probeInInstanceNetwork(in, func(ctx context.Context, s activate.Spec) error { return probePort(ctx, s, name) }), nil
	}
	if !strings.HasPrefix(h.HTTP, "/") {
		return nil, fmt.Errorf("health check of %q: path %q does not begin with a slash", in.Service, h.HTTP)
	}
	return probeInInstanceNetwork(in, func(ctx context.Context, s activate.Spec) error { return probeHTTP(ctx, s, name) }), nil
}

// asToldTo returns the port number to show in messages: the program's fixed port if it has one, else its real port.
func asToldTo(s activate.Spec, name string) int {
	return cmp.Or(s.Launch.OwnPorts()[name], s.Ports[name])
}

// healthPort returns the name of the port to probe.
func healthPort(in activate.Instance) (string, error) {
	if name := in.Spec.Health.Port; name != "" {
		if _, ok := in.Spec.Ports[name]; !ok {
			return "", fmt.Errorf("health check of %q: the service has no port %q", in.Service, name)
		}
		return name, nil
	}
	if len(in.Spec.Ports) != 1 {
		return "", fmt.Errorf("health check of %q: the service has %d ports, so specify which port to check", in.Service, len(in.Spec.Ports))
	}
	return sortedPorts(in.Spec)[0], nil
}

// address returns where to reach a port: where it is bound, or this machine if that is everywhere.
func address(s activate.Spec, name string) string {
	host := s.Host
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "" || err == nil && ip.IsUnspecified() && ip.Is4():
		host = "127.0.0.1"
	case err == nil && ip.IsUnspecified():
		host = "::1"
	}
	return net.JoinHostPort(host, strconv.Itoa(s.Ports[name]))
}

// dial connects to the instance's own socket of a port.
func dial(ctx context.Context, s activate.Spec, name string) (net.Conn, error) {
	if path := s.Sockets[name]; path != "" {
		return new(net.Dialer).DialContext(ctx, "unix", types.InstanceSocket(path, s.Ports[name]))
	}
	return DialInstance(ctx, address(s, name))
}

// probeAllPorts returns a probe that succeeds when every port accepts connections or has a UDP socket. A UDP socket
// counts only after three seconds: many programs open both kinds.
func probeAllPorts(in activate.Instance) probe {
	began := time.Now()
	return probeInInstanceNetwork(in, func(ctx context.Context, s activate.Spec) error {
		var closed error
		open := false
		for _, name := range sortedPorts(s) {
			err := probePort(ctx, s, name)
			if err != nil && (time.Since(began) < min(3*aliveFor, in.Spec.ReadyWithin()/2) || !activate.TakesDatagrams(s.Host, s.Ports[name])) {
				closed = cmp.Or(closed, err)
			} else {
				open = true
			}
		}
		if closed != nil && open {
			return partlyOpenError{closed}
		}
		return closed
	})
}

// partlyOpenError is the error of one port while another one is open.
type partlyOpenError struct{ error }

func probePort(ctx context.Context, s activate.Spec, name string) error {
	c, err := dial(ctx, s, name)
	if err != nil {
		return fmt.Errorf("port %d (%s): %w", asToldTo(s, name), name, shorten(err))
	}
	defer c.Close()
	if toItself(c) {
		return fmt.Errorf("port %d (%s): nobody listens", asToldTo(s, name), name)
	}
	return nil
}

// toItself reports whether c is a TCP self-connection: the port was free, and the kernel picked it as the source port.
func toItself(c net.Conn) bool { return c.LocalAddr().String() == c.RemoteAddr().String() }

// shorten drops "dial tcp 127.0.0.1:1->..." from an error: the port has been named.
func shorten(err error) error {
	var op *net.OpError
	if errors.As(err, &op) {
		return op.Err
	}
	return err
}

// probeAgent lets a program tell probes from visitors.
const probeAgent = "isonomia-health"

// probeHTTP asks for the check's path. A published program may know only the host of its ingress, so it gets a second request.
func probeHTTP(ctx context.Context, s activate.Spec, name string) error {
	h := s.Health
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address(s, name)+h.HTTP, nil)
	if err != nil {
		return err
	}
	req.Host = h.Host
	req.Header.Set("User-Agent", probeAgent)
	for header, value := range h.Headers {
		req.Header.Set(header, value)
	}
	err = get(ctx, s, name, req)
	if err == nil || h.Visit == nil || h.Host != "" || len(h.Headers) > 0 || ctx.Err() != nil || errors.Is(err, syscall.ECONNREFUSED) {
		return err
	}
	addIngressHeaders(req, *h.Visit)
	if again := get(ctx, s, name, req); again != nil {
		return fmt.Errorf("%w; %w", err, again)
	}
	return nil
}

// get sends one request, without a proxy, keep-alive or redirects.
func get(ctx context.Context, s activate.Spec, name string, req *http.Request) error {
	said := *req.URL
	said.Host = cmp.Or(req.Host, net.JoinHostPort(said.Hostname(), strconv.Itoa(asToldTo(s, name))))
	c, err := dial(ctx, s, name)
	if err != nil {
		return fmt.Errorf("GET %s: %w", &said, shorten(err))
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	resp, err := exchange(c, req) //nolint:bodyclose // closing the body would first read all of it
	if err != nil {
		return fmt.Errorf("GET %s: %w", &said, shorten(cmp.Or(context.Cause(ctx), err)))
	}
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 200))
	if resp.StatusCode >= 200 && resp.StatusCode < 400 {
		return nil
	}
	return fmt.Errorf("GET %s: %s%s", &said, resp.Status, lastLine(body))
}

// exchange sends the only request of a connection, and returns the final response. Closing c releases its body. An http.Transport
// would start three goroutines for each probe.
func exchange(c net.Conn, req *http.Request) (*http.Response, error) {
	req.Close = true
	if err := req.Write(c); err != nil {
		return nil, err
	}
	answer := bufio.NewReader(io.LimitReader(c, http.DefaultMaxHeaderBytes))
	for {
		resp, err := http.ReadResponse(answer, req)
		if err != nil || resp.StatusCode >= http.StatusOK || resp.StatusCode == http.StatusSwitchingProtocols {
			return resp, err
		}
	}
}

// probeCommand returns a probe that runs a command with the instance's user, environment and directory. The command is
// the agent's child, not the keeper's, and dies with the agent.
func probeCommand(in activate.Instance) (probe, error) {
	in, _, err := place(in)
	if err != nil {
		return nil, err
	}
	id, err := identify(in)
	if err != nil {
		return nil, err
	}
	env, err := environ(in, id, "") // a probe must not speak for its service
	if err != nil {
		return nil, err
	}
	argv, err := find(in, in.Spec.Health.Command, env)
	if err != nil {
		return nil, fmt.Errorf("health check of %q: %w", in.Service, err)
	}
	sys := syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if id.user != nil {
		sys.Credential = &syscall.Credential{Uid: id.user.UID, Gid: id.user.GID, Groups: id.user.Groups}
	}
	return func(ctx context.Context, pid int) error {
		if pid == 0 { // the command would run outside the service
			return activate.ErrNotRunning
		}
		if isContainer(in) {
			return probeContainer(ctx, pid, argv, env)
		}
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Env, cmd.Dir = env, inCopy(in, workDir(in))
		attr := sys
		cmd.SysProcAttr = &attr
		if l := in.Spec.Launch; l.Image || l.Own != "" || id.user != nil { // there it finds the service's own port numbers, and its children end with the service
			defer bornBeside(&attr, pid)()
		}
		return ownthread.Run(func() error { return runProbe(ctx, cmd, pid) }) // PDEATHSIG fires when the thread that forked ends
	}, nil
}

// runProbe runs cmd and whatever it starts in its process group, until ctx ends. It sees the files that the process pid sees.
func runProbe(ctx context.Context, cmd *exec.Cmd, pid int) error {
	if os.Geteuid() == 0 {
		if err := enterNamespaces(filepath.Join("/proc", strconv.Itoa(pid))); err != nil {
			return err
		}
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	dir, done, err := confine.WorkDir(cmd.Dir, cmd.SysProcAttr.Credential)
	if err != nil {
		return err
	}
	defer done()
	cmd.Dir = dir
	var out capped
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	err = cmd.Run()
	if cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // what it left in the background
	}
	switch {
	case err == nil, errors.Is(err, exec.ErrWaitDelay): // the exit status decides, even if the output is still open
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("health command %q: no answer in time%s", cmd.Args[0], lastLine(out.b))
	default:
		return fmt.Errorf("health command %q: %w%s", cmd.Args[0], err, lastLine(out.b))
	}
}

// capped keeps the first bytes of what is written to it.
type capped struct{ b []byte }

func (c *capped) Write(p []byte) (int, error) {
	c.b = append(c.b, p[:min(len(p), maxProbeOutput-len(c.b))]...)
	return len(p), nil
}

// lastLine returns ": " and the last line of b, or nothing.
func lastLine(b []byte) string {
	lines := bytes.Split(bytes.TrimSpace(b), []byte("\n"))
	if last := strings.ToValidUTF8(string(lines[len(lines)-1]), "?"); last != "" {
		return ": " + last
	}
	return ""
}
