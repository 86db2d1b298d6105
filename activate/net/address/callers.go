package address

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// Usage says how much an address is in use. Health checks connect to the instance port, so they do not count.
type Usage struct {
	Open int `json:"open,omitempty"` // open connections, UDP flows, and held connections
	// Quiet is the time since the last call, or since the address was made.
	Quiet time.Duration `json:"quiet_ns"`
}

// Usage returns the usage of an address, and reports whether the address exists.
func (t *Table) Usage(host string, port int) (Usage, bool, error) {
	t.mu.Lock()
	a, ok := t.addresses[Spec{Host: host, Port: port}.name()]
	t.mu.Unlock()
	if !ok {
		return Usage{}, false, nil
	}
	u, err := a.usage()
	return u, true, err
}

func (a *address) usage() (Usage, error) {
	began := time.Now()
	a.mu.Lock()
	u, empty := Usage{Open: len(a.slots) + a.relayed + a.carried, Quiet: time.Since(a.called)}, a.empty
	u.Open += a.flows()
	targets := a.spec.Targets
	a.mu.Unlock()
	u = a.containerUsage(u, targets)
	number := a.door.at.Port()
	ago, known := a.t.kernel.called(number)
	if known {
		u.Quiet = min(u.Quiet, ago)
	}
	if u.Open > 0 || known && !empty.IsZero() && u.Quiet > began.Sub(empty)+callSettles {
		return u, nil // there was no connection then, and none has come since
	}
	// The keeper holds and relays nothing, so every connection here is an instance's. One that is not accepted yet has no process.
	here := a.places()
	all, err := a.t.sockets.at(number)
	for _, s := range all {
		if here[s.local.Addr()] && s.inUse() {
			u.Open++
		}
	}
	if err == nil && u.Open == 0 {
		a.mu.Lock()
		a.empty = began
		a.mu.Unlock()
	}
	return u, err
}

// callSettles is a generous bound on the time until sock_diag lists a connection that the BPF program has routed.
const callSettles = 100 * time.Millisecond

// The TCP states of connections in use. A closing connection counts while a process has it open.
const (
	aliveStates = 1<<stateEstablished | 1<<stateHalfOpen | 1<<stateCloseWait
	usedStates  = aliveStates | 1<<stateFinWait1 | 1<<stateFinWait2
)

func (s socket) inUse() bool {
	return 1<<s.state&aliveStates != 0 || 1<<s.state&usedStates != 0 && s.inode != 0
}

// places returns the hosts on which the address has a door.
func (a *address) places() map[netip.Addr]bool {
	a.t.sides.mu.Lock()
	defer a.t.sides.mu.Unlock()
	here := map[netip.Addr]bool{a.door.at.Addr(): true}
	for _, d := range a.sides {
		here[d.at.Addr()] = true
	}
	return here
}

// waiting is the set of addresses at which a client waits for an instance.
type waiting struct {
	mu       sync.Mutex // guards what follows
	at       map[netip.AddrPort]struct{}
	watchers map[chan struct{}]struct{}
}

// note is called with the address's mu held.
func (w *waiting) note(at netip.AddrPort, somebody bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, known := w.at[at]; known == somebody {
		return
	}
	if somebody {
		w.at[at] = struct{}{}
	} else {
		delete(w.at, at)
	}
	for c := range w.watchers {
		wait.Wake(c)
	}
}

// Waiting returns the sorted ports of the addresses at which a client waits for an instance.
func (t *Table) Waiting() []int {
	t.waiting.mu.Lock()
	defer t.waiting.mu.Unlock()
	var ports []int
	for at := range maps.Keys(t.waiting.at) {
		ports = append(ports, int(at.Port()))
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// WatchWaiting returns a channel that receives a value whenever Waiting has changed, until stop is called.
func (t *Table) WatchWaiting() (changed <-chan struct{}, stop func()) {
	c := make(chan struct{}, 1)
	t.waiting.mu.Lock()
	defer t.waiting.mu.Unlock()
	t.waiting.watchers[c] = struct{}{}
	return c, func() {
		t.waiting.mu.Lock()
		defer t.waiting.mu.Unlock()
		delete(t.waiting.watchers, c)
	}
}
