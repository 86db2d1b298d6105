package address

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// past has the data that identify a start's connections, also after its addresses have changed their targets.
type past struct {
	mu     sync.Mutex // guards what follows
	starts map[string]*traces
	sweep  int // when starts is larger than this, dead starts are removed
}

type traces struct {
	numbers  []uint16        // of the addresses that led to it
	unlisted int             // connections that sock_diag does not show: those being dialled, and those of Unix sockets
	halfOpen map[uint64]bool // cookies of connections that were half-open when an address changed its target
}

// note records that the targets of s may have connections whose local port is that of s.
func (p *past) note(s Spec, alive func(id string) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, to := range s.Targets {
		t := p.starts[to.ID]
		if t == nil {
			t = &traces{halfOpen: map[uint64]bool{}}
			p.starts[to.ID] = t
		}
		if port := uint16(s.Port); !slices.Contains(t.numbers, port) {
			t.numbers = append(t.numbers, port)
		}
	}
	if len(p.starts) > p.sweep {
		maps.DeleteFunc(p.starts, func(id string, _ *traces) bool { return !alive(id) })
		p.sweep = 2*len(p.starts) + 100
	}
}

// relay adds more to a start's count of unlisted connections.
func (p *past) relay(id string, more int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.starts[id]; t != nil {
		t.unlisted = max(0, t.unlisted+more)
	}
}

// halfOpenFor bounds the life of a half-open connection. With its usual five retries, the kernel gives up after a minute.
const halfOpenFor = 5 * time.Minute

// left records the half-open connections that the kernel routed to a start. They reach its accept queue a round trip
// later. Stopping the program earlier would break them.
func (t *Table) left(id string, last socket, at netip.AddrPort) {
	if ago, ok := t.kernel.called(at.Port()); ok && ago > halfOpenFor {
		return
	}
	t.past.mu.Lock()
	defer t.past.mu.Unlock()
	if of := t.past.starts[id]; of != nil && t.starts.Alive(id) {
		_ = t.sockets.below([]uint8{last.family}, []uint16{at.Port()}, 1<<stateHalfOpen, func(c socket) { of.halfOpen[c.cookie] = c.cookie != 0 })
	}
}

func (p *past) of(id string) (t traces) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if known := p.starts[id]; known != nil {
		t = traces{slices.Clone(known.numbers), known.unlisted, maps.Clone(known.halfOpen)}
	}
	return t
}

// Connections counts the connections to a start with these instance ports: accepted, queued and half-open ones.
func (t *Table) Connections(id string, ports []int) (n int, err error) {
	past := t.past.of(id)
	if c := t.containerByID(id); c != nil {
		return past.unlisted + c.countInboundConnections(0), nil
	}
	numbers := past.numbers // where the kernel leads, an accepted connection has the address's number
	for _, p := range ports {
		numbers = append(numbers, uint16(p))
	}
	n = past.unlisted
	var some []socket
	all, err := t.sockets.at(numbers...)
	for _, s := range all {
		if s.state == stateHalfOpen && past.halfOpen[s.cookie] {
			n++
		}
		if s.inode != 0 && (s.state != stateListen || s.queue > 0) {
			some = append(some, s)
		}
	}
	if err != nil || len(some) == 0 {
		return n, err
	}
	open, err := openSockets(t.starts.Processes(id))
	for _, s := range some {
		switch {
		case !open[s.inode]:
		case s.state == stateListen:
			n += s.queue
		default:
			n++
		}
	}
	return n, err
}

// openSockets returns the inodes of all sockets that the processes have open.
func openSockets(pids iter.Seq[int]) (map[uint32]bool, error) {
	open := map[uint32]bool{}
	for pid := range pids {
		err := eachSocket(pid, func(_ int, inode uint32) bool {
			open[inode] = true
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	return open, nil
}

// eachSocket calls f with the descriptors of a process that are sockets, until it returns false. A process that has ended has none.
func eachSocket(pid int, f func(fd int, inode uint32) bool) error {
	dir := filepath.Join("/proc", strconv.Itoa(pid), "fd")
	d, err := os.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list the sockets of process %d: %w", pid, err)
	}
	defer d.Close()
	names, _ := d.Readdirnames(-1)
	for _, name := range names {
		target, _ := os.Readlink(filepath.Join(dir, name))
		inode, ok := strings.CutPrefix(target, "socket:[")
		if !ok {
			continue
		}
		fd, _ := strconv.Atoi(name)
		n, err := strconv.ParseUint(strings.TrimSuffix(inode, "]"), 10, 32)
		if err == nil && !f(fd, uint32(n)) {
			return nil
		}
	}
	return nil
}
