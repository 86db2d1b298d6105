package address

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// datagrams relays the UDP traffic of an address. The kernel could deliver it to the instance's socket, but replies
// would come from the instance port, and clients would drop them.
type datagrams struct {
	a  *address
	l  *net.UDPConn
	at state.Endpoint

	mu    sync.Mutex // guards flows
	flows map[netip.AddrPort]*flow
}

// flow is the UDP traffic between one client and one instance. It stays with its instance while that listens.
type flow struct {
	client netip.AddrPort
	cancel context.CancelFunc

	mu      sync.Mutex // guards what follows
	to      *net.UDPConn
	waiting [][]byte  // before there is an instance
	sent    int       // by the client
	last    time.Time // the last datagram in either direction
}

const (
	maxFlows     = 2048            // of all addresses
	maxWaiting   = 16              // datagrams of a flow without an instance
	maxDatagram  = 64 << 10        // bytes
	datagramHold = 5 * time.Second // at most, for an instance: a sender of datagrams repeats them
	datagramLook = 100 * time.Millisecond
	flowQuiet    = 2 * time.Minute  // idle timeout of a flow
	flowOnce     = 2 * time.Second  // idle timeout after one request and its reply
	flowIgnored  = 30 * time.Second // idle timeout if the instance has never replied
)

// buffers are taken when there is something to read: an idle address has none.
var buffers = sync.Pool{New: func() any { return new([maxDatagram]byte) }}

// openDatagrams does nothing if another process has the UDP port: most services do not need it.
func (a *address) openDatagrams(host netip.Addr) {
	if l, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(host, a.door.at.Port()))); err == nil {
		a.udp[host] = &datagrams{a: a, l: l, at: state.Endpoint{Address: host, UDP: true}}
		a.t.work.Go(a.udp[host].listen)
	}
}

// flows is called with mu held.
func (a *address) flows() (n int) {
	for _, d := range a.udp {
		n += d.count()
	}
	return n
}

func (d *datagrams) close() {
	_ = d.l.Close()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.flows {
		f.cancel()
	}
}

func (d *datagrams) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.flows)
}

// receive waits for a datagram, and calls f with it.
func receive(c *net.UDPConn, f func(b []byte, from netip.AddrPort)) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var refused error
	err = raw.Read(func(fd uintptr) bool {
		_, _, refused = unix.Recvfrom(int(fd), nil, unix.MSG_PEEK|unix.MSG_DONTWAIT)
		return !errors.Is(refused, unix.EAGAIN)
	})
	if err = cmp.Or(err, refused); err != nil {
		return err
	}
	b := buffers.Get().(*[maxDatagram]byte)
	defer buffers.Put(b)
	n, from, err := c.ReadFromUDPAddrPort(b[:])
	if err == nil {
		f(b[:n], netip.AddrPortFrom(from.Addr().Unmap(), from.Port()))
	}
	return err
}

func (d *datagrams) listen() {
	for {
		if err := receive(d.l, d.take); errors.Is(err, net.ErrClosed) {
			return
		}
	}
}

// take gives a client's datagram to its flow, or begins one.
func (d *datagrams) take(b []byte, from netip.AddrPort) {
	d.mu.Lock()
	f := d.flows[from]
	if f == nil {
		f = d.begin(from)
	}
	d.mu.Unlock()
	if f != nil {
		d.a.t.traffic.add(d.a.door.at.Port(), Traffic{Received: uint64(len(b))})
		f.send(b)
	}
}

// begin makes a flow; nil if there are too many. Called with mu held.
func (d *datagrams) begin(from netip.AddrPort) *flow {
	select {
	case d.a.t.flows <- struct{}{}:
	default:
		return nil
	}
	ctx, cancel := context.WithCancel(d.a.t.ctx)
	f := &flow{client: from, cancel: cancel, last: time.Now()} // attend may look before send has set it
	if d.flows == nil {
		d.flows = map[netip.AddrPort]*flow{}
	}
	d.flows[from] = f
	d.a.t.work.Go(func() {
		d.attend(ctx, f)
		cancel()
		d.mu.Lock()
		delete(d.flows, from)
		d.mu.Unlock()
		<-d.a.t.flows
	})
	return f
}

func (f *flow) send(b []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sent++
	f.last = time.Now()
	switch {
	case f.to != nil:
		_, _ = f.to.Write(b) // attend sees a refusal
	case len(f.waiting) < maxWaiting:
		f.waiting = append(f.waiting, append([]byte(nil), b...))
	}
}

// attend finds an instance for a flow, and relays its replies until the flow ends.
func (d *datagrams) attend(ctx context.Context, f *flow) {
	to := d.connect(ctx, clientConnInfo{from: f.client.Addr(), at: d.at})
	if to == nil {
		return
	}
	defer to.Close()
	defer context.AfterFunc(ctx, func() { to.Close() })()
	f.mu.Lock()
	f.to = to
	for _, b := range f.waiting {
		_, _ = to.Write(b)
	}
	f.waiting = nil
	f.mu.Unlock()
	answered := false
	for {
		_ = to.SetReadDeadline(f.end(answered))
		err := receive(to, func(b []byte, _ netip.AddrPort) {
			answered = true
			f.mu.Lock()
			f.last = time.Now()
			f.mu.Unlock()
			if n, err := d.l.WriteToUDPAddrPort(b, f.client); err == nil {
				d.a.t.traffic.add(d.a.door.at.Port(), Traffic{Sent: uint64(n)})
			}
		})
		if errors.Is(err, os.ErrDeadlineExceeded) && time.Now().Before(f.end(answered)) {
			continue // the client has sent something meanwhile
		}
		if err != nil {
			return
		}
	}
}

// end returns the time at which an idle flow expires.
func (f *flow) end(answered bool) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case !answered:
		return f.last.Add(flowIgnored)
	case f.sent == 1:
		return f.last.Add(flowOnce)
	}
	return f.last.Add(flowQuiet)
}

// connect waits for a target that has a UDP socket. It returns nil after a timeout, or if the service uses no UDP.
func (d *datagrams) connect(ctx context.Context, client clientConnInfo) *net.UDPConn {
	began := time.Now()
	asks := false
	for pauses := (wait.Backoff{First: firstLook, Most: datagramLook}); ; {
		target, hold := d.a.datagramTarget(client)
		if target.ID != "" {
			c, err := d.a.dialUDP(ctx, client.clientIPForContainer(), target)
			if err == nil {
				return c
			}
		}
		if time.Since(began) >= min(hold, datagramHold) {
			return nil
		}
		if !asks {
			asks = true
			d.a.ask(1)
			defer d.a.ask(-1)
		}
		if pauses.Wait(ctx) != nil {
			return nil
		}
	}
}

// ask adds more to the count of flows that wait for an instance.
func (a *address) ask(more int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.asking += more
	a.look(firstLook)
	a.tellWaiting()
}

// datagramTarget returns a target that is alive and has a UDP socket, or else how long to wait for one.
func (a *address) datagramTarget(client clientConnInfo) (to Target, hold time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.admitsClient(client) {
		return Target{}, 0
	}
	a.called = time.Now()
	a.flowTurn++
	to, ok := a.findReceiver()
	if ok || len(a.leading) > 0 && a.leading[0].takes(state.UDP) { // or the service is up and uses TCP only
		return to, 0
	}
	return to, a.spec.Hold
}

// findReceiver is called with mu held.
func (a *address) findReceiver() (to Target, ok bool) {
	var chosen []route
	for _, t := range a.spec.Targets {
		if t.takes(state.UDP) && t.joins(chosen) && a.t.starts.Alive(t.ID) && a.listensOnUDP(t) {
			chosen = append(chosen, route{Target: t})
		}
	}
	if len(chosen) == 0 {
		return Target{}, false
	}
	return chosen[a.flowTurn%uint(len(chosen))].Target, true
}
