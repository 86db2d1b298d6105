package address

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// door is a listener of the keeper: on an address itself, or on the same port of another local IP address.
type door struct {
	at     netip.AddrPort
	path   string // of a Unix socket, whose at has only a port; "": TCP
	l      listener
	closed chan struct{}
}

// listener and stream are those of TCP or of a Unix socket.
type (
	listener interface {
		net.Listener
		SetDeadline(time.Time) error
		syscall.Conn
	}
	stream interface {
		net.Conn
		syscall.Conn
		CloseWrite() error
	}
)

// openDoor binds HOST:PORT.
func openDoor(ctx context.Context, at string) (*door, error) {
	var lc net.ListenConfig
	lc.SetMultipathTCP(false) // its connections could not be spliced
	l, err := lc.Listen(ctx, "tcp", at)
	if err != nil {
		return nil, err
	}
	own := l.Addr().(*net.TCPAddr).AddrPort()
	return &door{at: netip.AddrPortFrom(own.Addr().Unmap(), own.Port()), l: l.(*net.TCPListener), closed: make(chan struct{})}, nil
}

// gate pauses all doors of a Table. While it is shut, connections stay in the kernel's backlog, which survives an exec.
type gate struct {
	shut    sync.RWMutex // held for reading by each door that accepts
	passing atomic.Int64 // connections that were accepted, and that their address does not count yet
}

func (g *gate) accept(d *door) (net.Conn, error) {
	g.shut.RLock()
	defer g.shut.RUnlock()
	c, err := d.l.Accept()
	if err == nil {
		g.passing.Add(1)
	}
	return c, err
}

// close returns when none of the doors accepts any more.
func (g *gate) close(doors []*door) (open func()) {
	acceptUntil := func(t time.Time) {
		for _, d := range doors {
			_ = d.l.SetDeadline(t) // only a closed door refuses
		}
	}
	acceptUntil(time.Now())
	g.shut.Lock()
	return func() {
		acceptUntil(time.Time{})
		g.shut.Unlock()
	}
}

// accept takes connections for an address until the door is closed.
func (d *door) accept(a *address) {
	for {
		c, err := a.t.gate.accept(d)
		if err == nil {
			a.take(d, c.(stream))
			a.t.gate.passing.Add(-1)
			continue
		}
		select {
		case <-d.closed:
			return
		case <-time.After(10 * time.Millisecond): // the gate was shut, or the process is out of descriptors for now
		}
	}
}

// close closes the listener. The port is free when it returns.
func (d *door) close() {
	close(d.closed)
	unixnet.Release(d.l)
}

// sides are the doors on the machine's other IP addresses, such as 127.0.0.1. They make an address's port work wherever a program with a
// wildcard listener is reachable. If another node on this machine asks for such an IP address, its door is closed permanently.
type sides struct {
	mu    sync.Mutex // guards what follows, and address.sides; held while the BPF map is updated
	doors map[netip.AddrPort]*door
	given map[netip.Addr]bool // to another node
	asked *net.UnixListener   // nil before the first door
}

// arrange gives a a door on every IP address at which the instance is reachable, and closes its other side
// doors. It returns the places of the side doors. It skips places that another program has. Called with mu held.
func (t *Table) arrange(a *address, to route) (at []netip.AddrPort) {
	wanted := map[netip.AddrPort]bool{}
	if a.hasSides(to.socket) {
		for _, host := range localAddresses() {
			reached, ok := t.sockets.listener(netip.AddrPortFrom(host, uint16(to.Port)))
			ok = to.contained || ok && (reached.cookie == to.socket.cookie || reached.cookie == to.twin.cookie)
			published := a.admitsClient(clientConnInfo{at: state.Endpoint{Address: host}})
			if ok && published && host != a.door.at.Addr() && !t.sides.given[host] {
				wanted[netip.AddrPortFrom(host, a.door.at.Port())] = true
			}
		}
	}
	a.sides = slices.DeleteFunc(a.sides, func(d *door) bool {
		if !wanted[d.at] {
			t.shut(d)
		}
		return t.sides.doors[d.at] != d
	})
	for _, d := range a.sides {
		delete(wanted, d.at)
	}
	for where := range wanted {
		if d, err := openDoor(t.ctx, where.String()); err == nil { // else the port is taken there, perhaps by another address
			t.addSide(a, d)
		}
	}
	for _, d := range a.sides {
		at = append(at, d.at)
	}
	return at
}

// addSide has a door accept for an address. Called with the lock of sides held.
func (t *Table) addSide(a *address, d *door) {
	if t.sides.asked == nil && t.listenToNeighbours() != nil {
		d.close() // no other keeper could ask for it
		return
	}
	t.sides.doors[d.at], a.sides = d, append(a.sides, d)
	t.work.Go(func() { d.accept(a) })
}

// shut closes a side door. Called with the lock of sides held.
func (t *Table) shut(d *door) {
	if t.sides.doors[d.at] == d {
		t.kernel.drop(d.at)
		delete(t.sides.doors, d.at)
		d.close()
	}
}

// giveUp closes the door at a place that another node wants, and opens no other there.
func (t *Table) giveUp(at netip.AddrPort) bool {
	t.sides.mu.Lock()
	defer t.sides.mu.Unlock()
	d := t.sides.doors[at]
	if d == nil {
		return false
	}
	t.sides.given[at.Addr()] = true
	t.shut(d)
	return true
}

// localAddresses returns the IP addresses of this machine, except link-local ones.
func localAddresses() (list []netip.Addr) {
	all, _ := net.InterfaceAddrs()
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && !p.Addr().IsLinkLocalUnicast() {
			list = append(list, p.Addr())
		}
	}
	return list
}

// The keepers of one network namespace find each other by abstract sockets with this prefix. The request is HOST:PORT
// and a newline, the reply "given\n" or "no\n".
const neighbourPrefix = "@isonomia/doors/"

const neighbourPatience = time.Second

func (t *Table) listenToNeighbours() error {
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: neighbourPrefix + rand.Text(), Net: "unix"})
	if err != nil {
		return err
	}
	t.sides.asked = l
	t.work.Go(func() {
		for {
			c, err := l.AcceptUnix()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil {
				time.Sleep(10 * time.Millisecond) // out of descriptors: some will come back
				continue
			}
			t.answerNeighbour(c)
		}
	})
	return nil
}

func (t *Table) answerNeighbour(c *net.UnixConn) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(neighbourPatience))
	if unixnet.CheckPeer(c) != nil {
		return
	}
	line, _ := bufio.NewReader(io.LimitReader(c, 100)).ReadString('\n')
	at, err := netip.ParseAddrPort(strings.TrimSpace(line))
	if err == nil && t.giveUp(at) {
		fmt.Fprintln(c, "given")
		return
	}
	fmt.Fprintln(c, "no")
}

// askNeighbours asks the other keepers to close their door at HOST:PORT, and reports whether one did.
func askNeighbours(at string) bool {
	list, _ := os.ReadFile("/proc/net/unix")
	for line := range bytes.Lines(list) {
		i := bytes.Index(line, []byte(neighbourPrefix))
		if i >= 0 && askNeighbour(string(bytes.TrimSpace(line[i:])), at) {
			return true
		}
	}
	return false
}

func askNeighbour(name, at string) bool {
	c, err := net.DialTimeout("unix", name, neighbourPatience)
	if err != nil {
		return false
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(neighbourPatience))
	fmt.Fprintln(c, at)
	answer, _ := io.ReadAll(c)
	return string(answer) == "given\n"
}
