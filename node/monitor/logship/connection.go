package logship

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/logging"
)

const (
	// UDP has no flow control, and the usual receive buffer holds about 250 short datagrams. So a backlog goes out in small bursts.
	udpBurstMessages = 100
	udpBurstBytes    = 64 << 10
	udpBurstPause    = 5 * time.Millisecond
	// refusalPatience is how long a receiver has to turn down a new connection, if it can do so only after the first write.
	refusalPatience = 200 * time.Millisecond
)

var errClosedByPeer = errors.New("the receiver has closed the connection")

// connection leads to a receiver. Syslog has no acknowledgements, so it takes the kernel's word on what has arrived.
type connection struct {
	conn    net.Conn
	socket  syscall.RawConn // below TLS
	network string
	encoder logging.Encoder
	isUsed  bool

	closed   chan struct{} // closed once a stream has ended
	closedBy error         // set before that
}

func newConnection(conn, socket net.Conn, encoder logging.Encoder) (*connection, error) {
	raw, err := socket.(syscall.Conn).SyscallConn()
	if err != nil {
		conn.Close()
		return nil, err
	}
	c := &connection{conn: conn, socket: raw, network: socket.RemoteAddr().Network(), encoder: encoder, closed: make(chan struct{})}
	if c.isStream() {
		go c.watchPeer()
	}
	return c, nil
}

func (c *connection) isStream() bool { return c.network == "tcp" || c.network == "unix" }

// watchPeer notices the end of a stream at once. Otherwise the first write after a receiver's restart would succeed, and be lost.
func (c *connection) watchPeer() {
	if _, c.closedBy = io.Copy(io.Discard, c.conn); c.closedBy == nil {
		c.closedBy = errClosedByPeer
	}
	close(c.closed)
}

func (c *connection) isClosedByPeer() bool {
	select {
	case <-c.closed:
		return true
	default:
		return false
	}
}

func (c *connection) close() {
	if c.network == "tcp" && c.unacknowledged() > 0 { // the batch is sent again, so the kernel must not go on with it
		_ = c.socket.Control(func(fd uintptr) {
			_ = unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
		})
		_ = c.conn.SetDeadline(time.Now())
	}
	c.conn.Close()
}

// send returns how many of the entries have arrived. It waits for a stalled receiver until ctx ends, because a new connection would repeat lines.
func (c *connection) send(ctx context.Context, entries []logging.Entry) (sent int, err error) {
	_ = c.conn.SetWriteDeadline(time.Time{})
	defer context.AfterFunc(ctx, func() { _ = c.conn.SetWriteDeadline(time.Now()) })()
	switch {
	case c.isStream():
		sent, err = c.sendStream(ctx, entries)
	case c.network == "udp":
		sent, err = c.sendUDP(ctx, entries)
	default:
		sent, err = c.sendLocalDatagrams(entries)
	}
	return sent, withoutAddress(err)
}

func (c *connection) sendStream(ctx context.Context, entries []logging.Entry) (int, error) {
	var text []byte
	for _, e := range entries {
		for _, message := range c.encoder.Messages(e, true) {
			text = append(text, message...)
		}
	}
	if _, err := c.conn.Write(text); err != nil {
		return 0, err
	}
	if !c.isUsed { // a proxy without a server behind it, or a server that rejects our certificate, closes only now
		wait.For(ctx, refusalPatience, c.closed)
		if c.isClosedByPeer() {
			return 0, c.closedBy
		}
		c.isUsed = true
	}
	for pause := (wait.Backoff{First: 200 * time.Microsecond, Most: pollEvery}); c.unacknowledged() > 0; {
		if err := pause.Wait(ctx, c.closed); err != nil {
			return 0, err
		}
		if c.isClosedByPeer() && c.unacknowledged() > 0 {
			return 0, c.closedBy
		}
	}
	return len(entries), nil
}

// unacknowledged returns how many bytes the other machine has not confirmed yet.
func (c *connection) unacknowledged() (n int) {
	_ = c.socket.Control(func(fd uintptr) { n, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	return n
}

// sendUDP counts a burst as sent unless the receiver's machine answers that the port is closed.
func (c *connection) sendUDP(ctx context.Context, entries []logging.Entry) (sent int, err error) {
	bytes := 0
	for i, e := range entries {
		for _, message := range c.encoder.Messages(e, false) {
			if _, err := c.conn.Write(message); err != nil {
				return sent, err
			}
			bytes += len(message)
		}
		pause := udpBurstPause
		if !c.isUsed {
			pause, c.isUsed = refusalPatience, true
		} else if i+1-sent < udpBurstMessages && bytes < udpBurstBytes && i+1 < len(entries) {
			continue
		}
		wait.For(ctx, pause)
		if err := c.pendingError(); err != nil {
			return sent, err
		}
		sent, bytes = i+1, 0
	}
	return sent, nil
}

func (c *connection) pendingError() (err error) {
	_ = c.socket.Control(func(fd uintptr) {
		if code, _ := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_ERROR); code != 0 {
			err = syscall.Errno(code)
		}
	})
	return err
}

func (c *connection) sendLocalDatagrams(entries []logging.Entry) (int, error) {
	for i, e := range entries {
		for _, message := range c.encoder.Messages(e, false) {
			_, err := c.conn.Write(message)
			if errors.Is(err, unix.EMSGSIZE) || errors.Is(err, unix.ENOBUFS) { // only the journal's messages can be so long
				err = c.sendAsFile(message)
			}
			if err != nil {
				return i, err
			}
		}
	}
	return len(entries), nil
}

// sendAsFile passes a message in a sealed file, as the journal's protocol provides for long ones.
func (c *connection) sendAsFile(message []byte) error {
	fd, err := unix.MemfdCreate("log-line", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), "log-line")
	defer f.Close()
	if _, err := f.Write(message); err != nil {
		return err
	}
	if _, err := unix.FcntlInt(f.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_SHRINK|unix.F_SEAL_GROW|unix.F_SEAL_WRITE|unix.F_SEAL_SEAL); err != nil {
		return err
	}
	var failed error
	err = c.socket.Write(func(socket uintptr) bool {
		failed = unix.Sendmsg(int(socket), nil, unix.UnixRights(fd), nil, 0)
		return !errors.Is(failed, unix.EAGAIN)
	})
	return errors.Join(err, failed)
}
