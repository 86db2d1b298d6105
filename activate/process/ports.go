package process

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Instance ports are chosen from this range, if possible below the kernel's ephemeral ports.
const (
	firstInstancePort = 10000
	lastInstancePort  = 32767
	portTries         = 100

	// portKept is how long a port stays taken although the keeper has no start with it. Its start may wait for the launch.
	portKept = time.Minute
	// portsRefresh is how often the keeper's starts are listed, at most. A list for each start would cost the square of their number.
	portsRefresh = time.Second
)

// onItsPorts returns a floating instance with the instance ports of this attempt filled in. Other instances stay as they are.
func (m *Module) onItsPorts(ctx context.Context, in activate.Instance) (activate.Instance, error) {
	if !in.Spec.Floating {
		return in, nil
	}
	attempts, err := m.attempts(ctx, in)
	if err != nil {
		return in, err
	}
	start := m.keeperID(in.ID, in.Attempt)
	for _, st := range attempts {
		if st.ID == start && len(st.Ports) > 0 {
			return fill(in, st.Ports), nil
		}
	}
	if err := m.ports.refresh(ctx, m.keeper); err != nil {
		return in, err
	}
	ports, err := m.ports.choose(ctx, in.Spec)
	if err != nil {
		return in, err
	}
	return fill(in, ports), nil
}

// fill replaces the port placeholders with ports.
func fill(in activate.Instance, ports map[string]int) activate.Instance {
	if isContainer(in) { // it has no placeholders
		in.Spec.Launch.Own = containerPortNumbers(in.Spec)
		in.Spec.Ports = ports
		return in
	}
	in.Spec = in.Spec.Filled(func(text string) string { return state.FillPorts(text, ports) })
	in.Spec.Ports = ports
	env := in.Spec.Env
	// The kernel cannot route to Go's multipath TCP listeners; the keeper would have to relay.
	const noMultipath = "multipathtcp=0"
	if v := env["GODEBUG"]; v == "" {
		env["GODEBUG"] = noMultipath
	} else if !strings.Contains(v, "multipathtcp=") {
		env["GODEBUG"] = v + "," + noMultipath
	}
	return in
}

// portPool gives each instance port to one start only. A trial bind is not enough. A program binds its port some time after its
// launch, and an armed one only when a client wakes it.
type portPool struct {
	mu        sync.Mutex        // guards what follows
	taken     map[int]time.Time // by port: when it was chosen, or last seen in a start of the keeper
	outgoing  int               // the kernel's first ephemeral port
	refreshed time.Time
}

// refresh marks the ports of the keeper's starts as taken, which an earlier agent may have chosen. It frees those that are long unused.
func (p *portPool) refresh(ctx context.Context, k *keeper.Client) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.Sub(p.refreshed) < portsRefresh {
		return nil
	}
	starts, err := k.List(ctx)
	if err != nil {
		return err
	}
	maps.DeleteFunc(p.taken, func(_ int, at time.Time) bool { return now.Sub(at) > portKept })
	for _, st := range starts {
		for _, n := range st.Ports {
			p.taken[n] = now
		}
	}
	p.outgoing, p.refreshed = firstOutgoingPort(), now
	return nil
}

// choose takes a free number for each port of s. A stranger may bind one first: then the start fails, and the next attempt chooses again.
func (p *portPool) choose(ctx context.Context, s activate.Spec) (_ map[string]int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ports := map[string]int{}
	for _, name := range sortedPorts(s) {
		if ports[name], err = p.find(ctx, s); err != nil {
			return nil, fmt.Errorf("port %s: %w", name, err)
		}
		p.taken[ports[name]] = time.Now()
	}
	return ports, nil
}

// find returns a number that is neither taken, reserved nor bound. p.mu is held.
func (p *portPool) find(ctx context.Context, s activate.Spec) (int, error) {
	host := s.Host
	if s.Launch.Own != "" { // such a program mostly listens on all addresses
		host = ""
	}
	for try := range portTries {
		end := lastInstancePort + 1
		if try < portTries/2 { // a tuned kernel may leave few numbers below its ephemeral ports
			end = min(end, p.outgoing)
		}
		n := firstInstancePort + rand.IntN(end-firstInstancePort)
		if _, taken := p.taken[n]; taken || s.Reserved != nil && s.Reserved(n) {
			continue
		}
		switch err := activate.TryPort(ctx, host, n); {
		case err == nil:
			return n, nil
		case ctx.Err() != nil:
			return 0, context.Cause(ctx)
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			return 0, fmt.Errorf("this node does not have the address %s", host)
		}
	}
	return 0, fmt.Errorf("no free port number between %d and %d after %d tries", firstInstancePort, lastInstancePort, portTries)
}

// firstOutgoingPort returns the start of the kernel's ephemeral port range.
func firstOutgoingPort() int {
	b, _ := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range")
	if fields := strings.Fields(string(b)); len(fields) == 2 {
		if n, err := strconv.Atoi(fields[0]); err == nil && n > firstInstancePort {
			return n
		}
	}
	return lastInstancePort + 1
}

// Output returns the last lines of the instance's newest start; none if the keeper has no start of it.
func (m *Module) Output(ctx context.Context, in activate.Instance) ([]string, error) {
	attempts, err := m.attempts(ctx, in)
	if err != nil || len(attempts) == 0 {
		return nil, err
	}
	newest := attempts[0]
	for _, st := range attempts {
		if st.StartedAt.After(newest.StartedAt) {
			newest = st
		}
	}
	lines, err := m.keeper.Tail(ctx, newest.ID, outputLines)
	if errors.Is(err, keeper.ErrUnknownID) {
		return nil, nil
	}
	return lines, err
}
