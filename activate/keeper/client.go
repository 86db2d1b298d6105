package keeper

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	callTimeout = 15 * time.Second // for calls whose context has no deadline
	maxCalls    = 48               // concurrent calls, each on its own connection: more than launches that hang can take
)

// Client speaks to the keeper of one DIR. It reconnects by itself, even to a keeper that replaced a dead one. So one
// client serves an agent for its whole life. Safe for concurrent use.
type Client struct {
	dir   string
	slots chan struct{} // holds one for each call under way

	mu   sync.Mutex // guards what follows
	idle []*conn
	last hello // of the last connection
}

type hello struct {
	pid  int
	boot string
}

// Connect connects to the keeper of dir. It returns ErrNotRunning if none answers, and ErrVersion if the keeper is too old or too new.
func Connect(ctx context.Context, dir string) (*Client, error) {
	c := &Client{dir: dir, slots: make(chan struct{}, maxCalls)}
	n, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}
	c.giveBack(n)
	return c, nil
}

// Close closes the idle connections. The keeper keeps running.
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var errs []error
	for _, n := range c.idle {
		errs = append(errs, n.Close())
	}
	c.idle = nil
	return errors.Join(errs...)
}

// Home returns the keeper's directory.
func (c *Client) Home() string { return c.dir }

// PID returns the process id of the keeper that answered last.
func (c *Client) PID() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last.pid
}

// Boot returns the boot id of the keeper that answered last. A different id means that all services died in between.
func (c *Client) Boot() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last.boot
}

// Start starts s, or returns the status that its id has already. Once the keeper is asked, Start waits for its answer even if ctx
// ends: a stop that overtook the request would find nothing to stop.
func (c *Client) Start(ctx context.Context, s Spec) (Status, error) {
	if err := s.check(); err != nil {
		return Status{}, err
	}
	r, err := c.call(ctx, request{Op: opStart, Spec: &s})
	if err != nil {
		return Status{}, err
	}
	if r.Status == nil {
		return Status{}, fmt.Errorf("start %q: the keeper process sent an incomplete reply, which does not say whether the service has started", s.ID)
	}
	return *r.Status, nil
}

// Arm has the keeper start s when a client connects to an address that has s as a target. Start starts it earlier.
func (c *Client) Arm(ctx context.Context, s Spec) error {
	if err := s.check(); err != nil {
		return err
	}
	_, err := c.call(ctx, request{Op: opArm, Spec: &s})
	return err
}

// Stop sends the stop signal to the main process of id. After grace the keeper kills all remaining processes, whether
// or not this client still exists. Stop does not wait: Await does.
func (c *Client) Stop(ctx context.Context, id string, grace time.Duration) error {
	_, err := c.call(ctx, request{Op: opStop, ID: id, Grace: grace})
	return err
}

// Renew tells the keeper until when leased starts may run. A lease that ends before the current one is ignored.
func (c *Client) Renew(ctx context.Context, l Lease) error {
	_, err := c.call(ctx, request{Op: opLease, Lease: &l})
	return err
}

// CutLease shortens the current lease to l; it never extends it.
func (c *Client) CutLease(ctx context.Context, l Lease) error {
	_, err := c.call(ctx, request{Op: opCutLease, Lease: &l})
	return err
}

// List returns every start that is kept, in the order of ids.
func (c *Client) List(ctx context.Context) ([]Status, error) { return c.ListBelow(ctx, "") }

// ListBelow returns the starts whose ids begin with prefix.
func (c *Client) ListBelow(ctx context.Context, prefix string) ([]Status, error) {
	r, err := c.call(ctx, request{Op: opList, Prefix: prefix})
	return r.List, err
}

// Tail returns at most n lines of what the start id has written last.
func (c *Client) Tail(ctx context.Context, id string, n int) ([]string, error) {
	r, err := c.call(ctx, request{Op: opTail, ID: id, Lines: n})
	return r.Lines, err
}

// Owner returns the id of the start that process pid belongs to, or ErrUnknownID.
func (c *Client) Owner(ctx context.Context, pid int) (string, error) {
	r, err := c.call(ctx, request{Op: opOwner, PID: pid})
	return r.ID, err
}

// Forget acknowledges an exit: its status is dropped and its id may be started again. No error for an unknown id;
// ErrRunning if it has not exited.
func (c *Client) Forget(ctx context.Context, id string) error {
	_, err := c.call(ctx, request{Op: opForget, ID: id})
	return err
}

// SetAddress creates an address, or changes its targets, whose starts must exist already. When it returns, new and held
// connections go to the first target that is alive and listens. An address survives the agent, not the keeper: when
// Boot changes, set all addresses again. It returns ErrAddressTaken if another process listens there.
func (c *Client) SetAddress(ctx context.Context, a Address) error {
	_, err := c.call(ctx, request{Op: opSetAddress, Address: &a})
	return err
}

// DropAddress frees an address; no error if there is none. Held connections are reset, others go on until their instance ends.
func (c *Client) DropAddress(ctx context.Context, host string, port int) error {
	_, err := c.call(ctx, request{Op: opDropAddress, Address: &Address{Host: host, Port: port}})
	return err
}

// Addresses returns all addresses as they are now, in the order of their hosts and numbers.
func (c *Client) Addresses(ctx context.Context) ([]AddressStatus, error) {
	r, err := c.call(ctx, request{Op: opAddresses})
	return r.Addresses, err
}

// HasAddress reports whether the keeper has an address.
func (c *Client) HasAddress(ctx context.Context, host string, port int) (bool, error) {
	r, err := c.call(ctx, request{Op: opAddresses, Address: &Address{Host: host, Port: port}})
	return slices.ContainsFunc(r.Addresses, func(a AddressStatus) bool { return a.Host == host && a.Port == port }), err
}

// Connections counts the incoming connections of the start id, including those that it has not accepted yet.
func (c *Client) Connections(ctx context.Context, id string) (int, error) {
	r, err := c.call(ctx, request{Op: opConnections, ID: id})
	return r.Connections, err
}

// Memory returns the anonymous memory of a start's processes in bytes, resident or swapped out.
func (c *Client) Memory(ctx context.Context, id string) (int64, error) {
	r, err := c.call(ctx, request{Op: opMemory, ID: id})
	return r.Memory, err
}

// Usage returns the usage of an address, or ErrUnknownID if there is no such address.
func (c *Client) Usage(ctx context.Context, host string, port int) (AddressUsage, error) {
	r, err := c.call(ctx, request{Op: opUsage, Address: &Address{Host: host, Port: port}})
	if err == nil && r.Usage == nil {
		err = errors.New("the reply of the keeper process has no usage figures for the service's address")
	}
	if err != nil {
		return AddressUsage{}, err
	}
	return *r.Usage, nil
}

// Callers calls tell with the ports at which a client waits for an instance, and again whenever they change. It returns
// when ctx ends or when the keeper does.
func (c *Client) Callers(ctx context.Context, tell func(ports []int)) error {
	return c.subscribe(ctx, request{Op: opCallers}, func(r reply) bool {
		tell(r.Callers)
		return true
	})
}

// subscribe sends a request on a connection of its own, and passes each reply to f until f returns false.
func (c *Client) subscribe(ctx context.Context, req request, f func(reply) bool) error {
	n, _, err := dial(ctx, c.dir)
	if err != nil {
		return err
	}
	defer n.Close()
	defer context.AfterFunc(ctx, func() { n.Close() })()
	if err := writeFrame(n, req); err != nil {
		return n.why(ctx, err)
	}
	for {
		r, err := n.receive()
		if re, ok := errors.AsType[*remoteError](err); ok {
			return re.err
		}
		if err != nil {
			return n.why(ctx, err)
		}
		if !f(r) {
			return nil
		}
	}
}

// Shutdown stops all services with grace, and then the keeper. It returns when both are gone.
func (c *Client) Shutdown(ctx context.Context, grace time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, grace+2*killPatience)
	defer cancel()
	return c.shutdown(ctx, request{Op: opShutdown, Grace: grace})
}

// Retire is like Shutdown, but gives each service the grace time of its spec.
// If ctx ends first, the keeper still finishes.
func (c *Client) Retire(ctx context.Context) error {
	return c.shutdown(ctx, request{Op: opShutdown, Grace: types.Grace, OwnGrace: true})
}

func (c *Client) shutdown(ctx context.Context, req request) error {
	if _, err := c.call(ctx, req); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.idle {
		_ = n.SetReadDeadline(deadline(ctx))
		_, _ = readFrame(n) // ends with the process
		_ = n.Close()
	}
	c.idle = nil
	return nil
}

// Watch calls f with the status of every start, and again whenever one changes. With an id it does so for that start
// only. It returns when f returns false (nil), when ctx ends or when the keeper ends. An unknown id is Forgotten.
// Changes in quick succession may be seen as one.
func (c *Client) Watch(ctx context.Context, id string, f func(Status) bool) error {
	return c.subscribe(ctx, request{Op: opWatch, ID: id}, func(r reply) bool {
		return !slices.ContainsFunc(r.List, func(s Status) bool { return !f(s) })
	})
}

// Await watches id until it is exited or forgotten, and returns its last status.
func (c *Client) Await(ctx context.Context, id string) (Status, error) {
	var last Status
	err := c.Watch(ctx, id, func(s Status) bool {
		last = s
		return s.State != Exited && s.State != Forgotten
	})
	return last, err
}

// call sends one request and reads its whole reply. After an error of the connection the next call makes a new one. A connection
// that turned out dead before the keeper had read anything is replaced at once.
func (c *Client) call(ctx context.Context, req request) (reply, error) {
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return reply{}, context.Cause(ctx)
	}
	n, err := c.connect(ctx)
	if err != nil {
		return reply{}, err
	}
	var overtime time.Duration // after the end of ctx
	if req.Op == opStart {
		overtime = callTimeout
	}
	_ = n.SetDeadline(deadline(ctx).Add(overtime))
	stop := context.AfterFunc(ctx, func() { _ = n.SetDeadline(time.Now().Add(overtime)) })
	all, err := n.exchange(req)
	if !stop() || err != nil && !errors.As(err, new(*remoteError)) {
		_ = n.Close()
	} else {
		c.giveBack(n)
	}
	var re *remoteError
	if errors.As(err, &re) {
		return reply{}, re.err
	}
	if err != nil {
		_ = c.Close()
		return reply{}, fmt.Errorf("ask keeper to %s: %w", req.Op, n.why(ctx, err))
	}
	return all, nil
}

// connect returns an idle or new connection. The caller gives it back or closes it.
func (c *Client) connect(ctx context.Context) (*conn, error) {
	c.mu.Lock()
	for len(c.idle) > 0 {
		n := c.idle[len(c.idle)-1]
		c.idle = c.idle[:len(c.idle)-1]
		if !n.dead() {
			c.mu.Unlock()
			return n, nil
		}
		_ = n.Close()
	}
	c.mu.Unlock()
	n, h, err := dial(ctx, c.dir)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = h
	return n, nil
}

func (c *Client) giveBack(n *conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = append(c.idle, n)
}

func deadline(ctx context.Context) time.Time {
	if d, ok := ctx.Deadline(); ok {
		return d
	}
	return time.Now().Add(callTimeout)
}

// remoteError is an error that the keeper sent, as opposed to an error of the connection.
type remoteError struct{ err error }

func (e *remoteError) Error() string { return e.err.Error() }

// conn is one connection that has said hello.
type conn struct {
	*net.UnixConn
}

// dial connects to the keeper of dir and agrees on a version.
func dial(ctx context.Context, dir string) (*conn, hello, error) {
	var nc net.Conn
	err := underDir(dir, "keeper.sock", func(p string) (err error) {
		var d net.Dialer
		nc, err = d.DialContext(ctx, "unix", p)
		return err
	})
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED) {
		return nil, hello{}, fmt.Errorf("%w in %q", ErrNotRunning, dir)
	}
	if err != nil {
		return nil, hello{}, fmt.Errorf("connect to keeper: %w", err)
	}
	n := &conn{UnixConn: nc.(*net.UnixConn)}
	h, err := n.greet(ctx)
	if err != nil {
		n.Close()
		return nil, hello{}, err
	}
	return n, h, nil
}

func (n *conn) greet(ctx context.Context) (hello, error) {
	if err := unixnet.CheckPeer(n.UnixConn); err != nil {
		return hello{}, fmt.Errorf("greet keeper: %w", err)
	}
	_ = n.SetDeadline(deadline(ctx))
	defer context.AfterFunc(ctx, func() { _ = n.SetDeadline(time.Unix(1, 0)) })()
	r, err := n.exchange(request{Op: opHello, Min: minVersion, Max: maxVersion})
	var re *remoteError
	if errors.As(err, &re) {
		return hello{}, re.err
	}
	if err != nil {
		return hello{}, fmt.Errorf("greet keeper: %w", n.why(ctx, err))
	}
	_ = n.SetDeadline(time.Time{})
	return hello{pid: r.PID, boot: r.Boot}, nil
}

// exchange sends req and joins the frames of its reply.
func (n *conn) exchange(req request) (reply, error) {
	if err := writeFrame(n, req); err != nil {
		return reply{}, err
	}
	all, err := n.receive()
	for r := all; err == nil && r.More; {
		if r, err = n.receive(); err == nil {
			all.List = append(all.List, r.List...)
			all.Addresses = append(all.Addresses, r.Addresses...)
			all.Measured, all.Traffic = append(all.Measured, r.Measured...), append(all.Traffic, r.Traffic...)
		}
	}
	return all, err
}

func (n *conn) receive() (reply, error) {
	body, err := readFrame(n)
	if err != nil {
		return reply{}, err
	}
	var r reply
	if err := json.Unmarshal(body, &r); err != nil {
		return reply{}, fmt.Errorf("decode keeper's answer: %w", err)
	}
	if r.Error != nil {
		return reply{}, &remoteError{fromWire(r.Error)}
	}
	return r, nil
}

// dead reports whether the keeper has closed the connection. It sends nothing.
func (n *conn) dead() bool {
	dead := true
	_ = unixnet.WithFD(n, func(fd int) error {
		p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN | unix.POLLRDHUP}}
		k, err := unix.Poll(p, 0)
		dead = err == nil && k > 0 // an idle connection has nothing to read
		return err
	})
	return dead
}

// why prefers the context's reason to the connection's. A keeper that hangs up has ended, or is about to.
func (n *conn) why(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, unix.ECONNRESET), errors.Is(err, unix.EPIPE):
		return fmt.Errorf("%w any more: %w", ErrNotRunning, err)
	}
	return err
}
