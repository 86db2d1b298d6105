package process

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Instance ports are chosen from this range, and below the kernel's ephemeral ports.
const (
	firstInstancePort = 10000
	lastInstancePort  = 32767
	portTries         = 100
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
	ports, err := choosePorts(ctx, in.Spec)
	if err != nil {
		return in, err
	}
	return fill(in, ports), nil
}

// fill replaces the port placeholders with ports.
func fill(in activate.Instance, ports map[string]int) activate.Instance {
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

// choosePorts finds free ports. Another process may take one first: then the start fails, and the next attempt chooses again.
func choosePorts(ctx context.Context, s activate.Spec) (map[string]int, error) {
	host := s.Host
	if s.Launch.Own != "" { // such a program mostly listens on all addresses
		host = ""
	}
	last, ports, chosen := min(lastInstancePort, firstOutgoingPort()-1), map[string]int{}, map[int]bool{}
	for _, name := range sortedPorts(s) {
		for try := 0; ports[name] == 0; try++ {
			if try == portTries {
				return nil, fmt.Errorf("port %s: no free number between %d and %d after %d tries", name, firstInstancePort, last, portTries)
			}
			n := firstInstancePort + rand.IntN(max(1, last-firstInstancePort+1))
			if chosen[n] || s.Reserved != nil && s.Reserved(n) {
				continue
			}
			l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(n)))
			if err != nil {
				if ctx.Err() != nil {
					return nil, context.Cause(ctx)
				}
				if errors.Is(err, syscall.EADDRNOTAVAIL) {
					return nil, fmt.Errorf("port %s: this node does not have the address %s", name, host)
				}
				continue
			}
			_ = l.Close()
			ports[name], chosen[n] = n, true
		}
	}
	return ports, nil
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
