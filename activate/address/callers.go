package address

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Usage is who uses an address. A health check, which asks the instance port, does not use the address.
type Usage struct {
	Open int `json:"open,omitempty"` // connections and flows of datagrams, and callers that wait
	// Quiet is the time since the last call, or since the address was made.
	Quiet time.Duration `json:"quiet_ns"`
}

// Usage returns who uses an address; false if there is none.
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
	u, empty := Usage{Open: len(a.slots) + a.relayed, Quiet: time.Since(a.called)}, a.empty
	a.mu.Unlock()
	if a.udp != nil {
		u.Open += a.udp.count()
	}
	number := a.door.at.Port()
	ago, known := a.t.kernel.called(number)
	if known {
		u.Quiet = min(u.Quiet, ago)
	}
	if u.Open > 0 || known && !empty.IsZero() && u.Quiet > began.Sub(empty)+callSettles {
		return u, nil // there was no connection then, and none has come since
	}
	// None of them is ours: what there is at the address is an instance's. A connection that is not accepted yet belongs to no process.
	here := a.places()
	all, err := a.t.sockets.at(number)
	for _, s := range all {
		if here[s.local.Addr()] && (1<<s.state&aliveStates != 0 || 1<<s.state&usedStates != 0 && s.inode != 0) {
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

// callSettles is by when the kernel tells of a connection that its program has led, and much more.
const callSettles = 100 * time.Millisecond

// The states of connections that somebody uses. Of those that are ending that is so while a process has them.
const (
	aliveStates = 1<<stateEstablished | 1<<stateHalfOpen | 1<<stateCloseWait
	usedStates  = aliveStates | 1<<stateFinWait1 | 1<<stateFinWait2
)

// places are the hosts at which the address can be called.
func (a *address) places() map[netip.Addr]bool {
	a.t.sides.mu.Lock()
	defer a.t.sides.mu.Unlock()
	here := map[netip.Addr]bool{a.door.at.Addr(): true}
	for _, d := range a.sides {
		here[d.at.Addr()] = true
	}
	return here
}

// waiting are the addresses at which somebody waits for an instance and none is there.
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
		select {
		case c <- struct{}{}:
		default:
		}
	}
}

// Waiting returns the numbers of the addresses at which somebody waits for an instance and none is there, in order.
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

// WatchWaiting returns a channel that gets something whenever Waiting has changed, until stop is called.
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
