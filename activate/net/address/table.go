package address

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ErrTaken says that another process listens on the address.
var ErrTaken = errors.New("address taken")

// Starts is what a Table needs to know about the processes behind its addresses.
type Starts interface {
	// Alive reports whether a start has any process.
	Alive(id string) bool
	// Wake launches an armed start, and reports whether the start was armed.
	Wake(id string) bool
	// Processes returns the processes of a start, its main process first.
	Processes(id string) iter.Seq[int]
}

// Table is the addresses of one process. Safe for concurrent use.
type Table struct {
	starts  Starts
	sockets *sockets
	kernel  *kernel
	ctx     context.Context // of all connections
	cancel  context.CancelFunc
	slots   chan struct{} // one for each connection that is held or relayed
	flows   chan struct{} // one for each flow of datagrams
	work    sync.WaitGroup
	gate    gate
	sides   sides
	past    past
	waiting waiting
	traffic traffic
	closely atomic.Pointer[address] // the one whose program has its HeadStart; nil: none
	joined  atomic.Uint64           // see Relayed

	containers sync.Map // *container by the id of its start

	mu        sync.Mutex // guards addresses; held while a socket is opened or closed
	addresses map[string]*address
}

// maxOpen is how many connections are held or relayed at a time. Others wait in the listeners' backlogs.
const maxOpen = 8192

// New returns a Table without addresses.
func New(starts Starts) *Table {
	limit := maxOpen
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		limit = int(min(uint64(limit), files.Cur/8+1)) // a relayed one needs six descriptors: two sockets and two pipes
	}
	t := &Table{starts: starts, sockets: new(sockets), kernel: new(kernel), slots: make(chan struct{}, limit),
		flows: make(chan struct{}, min(limit, maxFlows)), addresses: map[string]*address{}, traffic: traffic{own: map[uint16]Traffic{}},
		sides: sides{doors: map[netip.AddrPort]*door{}, given: map[netip.Addr]bool{}}, past: past{starts: map[string]*traces{}},
		waiting: waiting{at: map[netip.AddrPort]struct{}{}, watchers: map[chan struct{}]struct{}{}}}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// Set creates an address, or changes its targets. When it returns, new connections go to the new targets. It fails with
// ErrTaken if another process listens on the address.
func (t *Table) Set(s Spec) error {
	if err := s.Check(); err != nil {
		return err
	}
	s.Hold = cmp.Or(s.Hold, DefaultHold)
	t.mu.Lock()
	a, ok := t.addresses[s.name()]
	if !ok {
		d, err := t.open(s)
		if err != nil {
			t.mu.Unlock()
			return err
		}
		a = newAddress(t, d, s)
		t.addresses[s.name()] = a
	}
	t.mu.Unlock()
	t.past.note(s, t.starts.Alive)
	a.set(s)
	return nil
}

// Has reports whether the address of s is open.
func (t *Table) Has(s Spec) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.addresses[s.name()] != nil
}

// open opens the address's own listener.
func (t *Table) open(s Spec) (*door, error) {
	if s.Path != "" {
		return openUnix(s)
	}
	d, err := openDoor(t.ctx, s.name())
	if errors.Is(err, syscall.EADDRINUSE) && (t.gaveUp(s.name()) || askNeighbours(s.name())) {
		d, err = openDoor(t.ctx, s.name())
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		holder := activate.CheckPort(t.ctx, "address", s.Host, s.Port, func(int) bool { return false })
		return nil, fmt.Errorf("%w: %w", ErrTaken, cmp.Or(holder, err))
	}
	if err != nil {
		return nil, fmt.Errorf("listen on address %s: %w", s.name(), err)
	}
	return d, nil
}

// gaveUp calls giveUp for HOST:PORT, in case this Table has a side door there.
func (t *Table) gaveUp(name string) bool {
	at, err := netip.ParseAddrPort(name)
	return err == nil && t.giveUp(at)
}

// lead has the kernel route the connections of an address and of its side doors to the sockets of targets.
func (t *Table) lead(a *address, to []route) error {
	t.sides.mu.Lock()
	defer t.sides.mu.Unlock()
	at := append(t.arrange(a, to[0]), a.door.at)
	var err error
	switch {
	case slices.ContainsFunc(to, func(r route) bool { return r.contained }):
		err = errors.New("Isonomia copies the port's traffic in user space, because the instance is a container")
	case !a.admitsClient(clientConnInfo{at: state.Endpoint{Address: a.door.at.Addr()}}): // the kernel would admit everybody
		err = errors.New("the port is not published on the node's host address")
	default:
		err = t.kernel.lead(at, to, t.starts)
	}
	if err != nil {
		t.kernel.drop(at...)
	}
	return err
}

// mayHaveMade reports whether a listener can belong to a start. Another user may take the port while the start does not listen.
func (t *Table) mayHaveMade(id string, s socket) bool {
	if s.uid == 0 {
		return true
	}
	for pid := range t.starts.Processes(id) {
		var st unix.Stat_t
		if unix.Stat("/proc/"+strconv.Itoa(pid), &st) == nil && (st.Uid == s.uid || st.Uid == 0) {
			return true
		}
	}
	return false
}

// leave removes an address from the BPF map, so that connections come to its doors.
func (t *Table) leave(a *address) {
	t.sides.mu.Lock()
	defer t.sides.mu.Unlock()
	t.kernel.drop(a.door.at)
	for _, d := range a.sides {
		if t.sides.doors[d.at] == d {
			t.kernel.drop(d.at)
		}
	}
}

func (t *Table) closeSides(a *address) {
	t.sides.mu.Lock()
	defer t.sides.mu.Unlock()
	for _, d := range a.sides {
		t.shut(d)
	}
	a.sides = nil
}

// Drop frees an address; no error if there is none. Held connections are reset, relayed ones go on.
func (t *Table) Drop(host string, port int) {
	name := Spec{Host: host, Port: port}.name()
	t.mu.Lock()
	defer t.mu.Unlock()
	if a, ok := t.addresses[name]; ok {
		delete(t.addresses, name)
		a.close()
	}
}

// Get returns one address; false if there is none.
func (t *Table) Get(host string, port int) (Status, bool) {
	t.mu.Lock()
	a, ok := t.addresses[Spec{Host: host, Port: port}.name()]
	t.mu.Unlock()
	if !ok {
		return Status{}, false
	}
	return a.status(), true
}

// List returns all addresses, in the order of their hosts and numbers.
func (t *Table) List() []Status {
	t.mu.Lock()
	all := slices.Collect(maps.Values(t.addresses))
	t.mu.Unlock()
	list := make([]Status, 0, len(all))
	for _, a := range all {
		list = append(list, a.status())
	}
	slices.SortFunc(list, func(a, b Status) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Port, b.Port))
	})
	return list
}

// Close drops all addresses, resets all connections, and waits for their end.
func (t *Table) Close() {
	t.mu.Lock()
	for name, a := range t.addresses {
		delete(t.addresses, name)
		a.close()
	}
	t.mu.Unlock()
	t.sides.mu.Lock()
	if t.sides.asked != nil {
		t.sides.asked.Close()
	}
	t.sides.mu.Unlock()
	t.cancel()
	t.work.Wait()
	t.sockets.close()
	t.kernel.close()
	t.traffic.close()
}
