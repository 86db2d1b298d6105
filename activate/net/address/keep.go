package address

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"

	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

// Kept describes a Table and its open descriptors, so that the keeper's next program can take it over after an exec.
type Kept struct {
	Addresses []KeptAddress      `json:"addresses,omitempty"`
	Map       int                `json:"map,omitempty"`   // the map of sockets; 0: BPF routing is not in use
	Calls     int                `json:"calls,omitempty"` // the map of calls; 0: an earlier release had none
	Link      int                `json:"link,omitempty"`  // of the BPF program
	Traffic   *KeptTraffic       `json:"traffic,omitempty"`
	Counted   map[uint16]Traffic `json:"counted,omitempty"` // by port: the traffic that the BPF map does not have
}

// KeptAddress is an address with its listener.
type KeptAddress struct {
	Spec Spec `json:"spec"`
	Door int  `json:"door"`
	// Sides are its side doors. They are kept because those of a sleeping service would not be reopened until it wakes.
	Sides []int `json:"sides,omitempty"`
}

// Descriptors returns all descriptors in k; 0 stands for none.
func (k Kept) Descriptors() []int {
	all := []int{k.Map, k.Calls, k.Link}
	if t := k.Traffic; t != nil {
		all = append(all, t.Ended, t.Halves, t.Link)
	}
	for _, a := range k.Addresses {
		all = append(append(all, a.Door), a.Sides...)
	}
	return all
}

// Freeze pauses the Table until thaw is called. If an exec would now lose held or relayed connections, busy describes them.
func (t *Table) Freeze() (busy string, thaw func()) {
	t.mu.Lock()
	var frozen []*address
	for _, a := range t.addresses {
		a.mu.Lock()
		frozen = append(frozen, a)
		flows := 0
		if !slices.ContainsFunc(a.spec.Targets, func(to Target) bool { return t.containerByID(to.ID) != nil }) {
			flows = a.flows()
		}
		if n := len(a.slots) + a.relayed + flows; n > 0 {
			busy = fmt.Sprintf("address %s has %d connections that are waiting or being relayed", a.spec.name(), n)
		}
	}
	open := func() {}
	if busy == "" {
		if open = t.gate.close(t.doors()); t.gate.passing.Load() > 0 {
			busy = "a connection is arriving"
		}
	}
	return busy, func() {
		open()
		for _, a := range frozen {
			a.mu.Unlock()
		}
		t.mu.Unlock()
	}
}

// doors returns all open doors. Called with mu held, and that of each address, so that no other is opened.
func (t *Table) doors() []*door {
	t.sides.mu.Lock()
	defer t.sides.mu.Unlock()
	all := slices.Collect(maps.Values(t.sides.doors))
	for _, a := range t.addresses {
		all = append(all, a.door)
	}
	return all
}

// Keep describes a frozen Table. inherit duplicates a descriptor so that it survives an exec.
func (t *Table) Keep(inherit func(fd int) (int, error)) (k Kept, err error) {
	for _, a := range t.addresses {
		kept, err := a.keep(inherit)
		if err != nil {
			return k, err
		}
		k.Addresses = append(k.Addresses, kept)
	}
	k.Counted = t.traffic.besides()
	if k.Traffic, err = t.traffic.keep(inherit); err != nil {
		return k, err
	}
	t.kernel.mu.Lock()
	defer t.kernel.mu.Unlock()
	if t.kernel.sockets == nil {
		return k, nil
	}
	l, ok := t.kernel.link.(interface{ FD() int })
	if !ok {
		return k, errors.New("the BPF program that routes connections to services cannot be handed to the new keeper process: its BPF link has no file descriptor")
	}
	if k.Map, err = inherit(t.kernel.sockets.FD()); err != nil {
		return k, err
	}
	if k.Calls, err = inherit(t.kernel.calls.FD()); err != nil {
		return k, err
	}
	k.Link, err = inherit(l.FD())
	return k, err
}

func (a *address) keep(inherit func(fd int) (int, error)) (KeptAddress, error) {
	a.t.sides.mu.Lock()
	defer a.t.sides.mu.Unlock()
	var fds []int
	for _, d := range append([]*door{a.door}, a.sides...) {
		if d != a.door && a.t.sides.doors[d.at] != d {
			continue // it was given up
		}
		err := unixnet.WithFD(d.l, func(fd int) error {
			kept, err := inherit(fd)
			fds = append(fds, kept)
			return err
		})
		if err != nil {
			return KeptAddress{}, err
		}
	}
	return KeptAddress{Spec: a.spec, Door: fds[0], Sides: fds[1:]}, nil
}

// Adopt takes over the addresses that Keep described. The Table's Starts must know their targets already.
func (t *Table) Adopt(k Kept) error {
	var errs []error
	if k.Map > 0 {
		errs = append(errs, t.kernel.adopt(k))
	}
	if k.Traffic != nil {
		errs = append(errs, t.traffic.adopt(k.Traffic))
	}
	t.traffic.begin(k.Counted)
	for _, kept := range k.Addresses {
		d, err := adoptDoor(kept.Door, kept.Spec)
		if err != nil {
			errs = append(errs, fmt.Errorf("take over address %s: %w", kept.Spec.name(), err))
			continue
		}
		t.mu.Lock()
		a := newAddress(t, d, kept.Spec)
		t.addresses[kept.Spec.name()] = a
		t.mu.Unlock()
		t.sides.mu.Lock()
		for _, fd := range kept.Sides {
			if d, err := adoptDoor(fd, kept.Spec); err == nil {
				t.addSide(a, d)
			}
		}
		t.sides.mu.Unlock()
		t.past.note(kept.Spec, t.starts.Alive)
		a.set(kept.Spec)
	}
	return errors.Join(errs...)
}

func (k *kernel) adopt(kept Kept) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	sockets, err := ebpf.NewMapFromFD(kept.Map)
	if err != nil {
		return fmt.Errorf("take over the BPF map of sockets: %w", err)
	}
	l, err := link.NewFromFD(kept.Link)
	if err != nil {
		sockets.Close()
		return fmt.Errorf("take over the link of the BPF program: %w", err)
	}
	calls, err := renew(l, sockets, kept.Calls)
	if err != nil {
		l.Close()
		sockets.Close()
		return fmt.Errorf("replace the BPF program: %w", err)
	}
	k.sockets, k.calls, k.link = sockets, calls, l
	return nil
}

// renew replaces the inherited BPF program with this release's.
func renew(l link.Link, sockets *ebpf.Map, inherited int) (*ebpf.Map, error) {
	p, calls, err := load(sockets, inherited)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	if err := l.Update(p); err != nil {
		calls.Close()
		return nil, err
	}
	return calls, nil
}

func adoptDoor(fd int, s Spec) (*door, error) {
	f := os.NewFile(uintptr(fd), "address")
	defer f.Close()
	l, err := net.FileListener(f)
	if err != nil {
		return nil, err
	}
	if local, ok := l.(*net.UnixListener); ok {
		return unixDoor(s, local), nil
	}
	tcp, ok := l.(*net.TCPListener)
	if !ok {
		return nil, fmt.Errorf("file descriptor %d is not a TCP listener", fd)
	}
	own := tcp.Addr().(*net.TCPAddr).AddrPort()
	return &door{at: netip.AddrPortFrom(own.Addr().Unmap(), own.Port()), l: tcp, closed: make(chan struct{})}, nil
}
