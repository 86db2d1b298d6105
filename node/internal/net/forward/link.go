package forward

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
)

// keepAlive refreshes the mappings of NATs, and gives up after a quarter of an hour, as retransmissions do.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 30 * time.Second, Count: 30}

// link is a TLS connection that carries one connection or flow. TLS's closing alert is a half-close, and any other end is a reset.
type link struct {
	net.Conn // the socket, for addresses and deadlines
	tls      *tls.Conn
	records  *records
	writing  sync.Mutex
	onClose  atomic.Pointer[func()]
}

// newLink takes tls.Client or tls.Server as side.
func (f *Forwarder) newLink(c *net.TCPConn, side func(net.Conn, *tls.Config) *tls.Conn, cfg *tls.Config) *link {
	_ = c.SetKeepAliveConfig(keepAlive)
	r := &records{TCPConn: c, in: newReader(c), counts: &f.counts}
	return &link{Conn: c, tls: side(r, cfg), records: r}
}

// Read waits for one record, and adds those that have arrived with it.
func (l *link) Read(b []byte) (int, error) {
	n, err := l.tls.Read(b)
	if err == nil {
		n += l.readArrived(b[n:])
	}
	return n, err
}

// readArrived does not wait. TLS keeps a real error for the next read.
func (l *link) readArrived(b []byte) (total int) {
	l.records.impatient = true
	for err := error(nil); err == nil && total < len(b); {
		var n int
		n, err = l.tls.Read(b[total:])
		total += n
	}
	l.records.impatient = false
	return total
}

// WriteTo holds no buffer while it waits.
func (l *link) WriteTo(w io.Writer) (total int64, err error) {
	for first := make([]byte, 1); ; {
		if _, err := io.ReadFull(l.tls, first); err == io.EOF {
			return total, nil
		} else if err != nil {
			return total, err
		}
		buf := buffers.Get().(*buffer)
		buf[0] = first[0]
		n, err := w.Write(buf[:1+l.readArrived(buf[1:])])
		buffers.Put(buf)
		if total += int64(n); err != nil {
			return total, err
		}
	}
}

// Write sends the records of a chunk with one system call.
func (l *link) Write(b []byte) (total int, err error) {
	l.writing.Lock()
	defer l.writing.Unlock()
	for total < len(b) {
		end := min(len(b), total+chunk)
		l.records.gather()
		for at := total; at < end && err == nil; at += recordSize {
			_, err = l.tls.Write(b[at:min(end, at+recordSize)])
		}
		if flushErr := l.records.flush(); err == nil {
			err = flushErr
		}
		if err != nil {
			return total, err
		}
		total = end
	}
	return total, nil
}

func (l *link) CloseWrite() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	return l.tls.CloseWrite()
}

// Close ends the link in order, unless it interrupts a write.
func (l *link) Close() error {
	if l.writing.TryLock() {
		_ = l.SetWriteDeadline(time.Now().Add(splice.FlushTimeout))
		_ = l.tls.CloseWrite() // if it fails, the other end sees a reset
		l.writing.Unlock()
	}
	if done := l.onClose.Swap(nil); done != nil {
		(*done)()
	}
	return l.Conn.Close()
}

func (l *link) Reset() { splice.Reset(l.Conn) }

// SyscallConn lets package splice see the state of the socket.
func (l *link) SyscallConn() (syscall.RawConn, error) { return l.records.SyscallConn() }

// expectAcks has the kernel end the link if the other machine acknowledges nothing for so long; 0 = as usual. Unlike a deadline,
// that does not mistake a busy proxy for a broken way.
func (l *link) expectAcks(within time.Duration) {
	setOption(l.records.in.socket, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(within.Milliseconds()))
}

// setOption is for options without which a socket still works.
func setOption(c syscall.RawConn, level, option, value int) {
	_ = c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), level, option, value) })
}

// records is the socket as TLS sees it. It reads and writes many records at a time.
type records struct {
	*net.TCPConn
	counts *counts

	in        *reader
	unread    []byte
	header    int    // how much of the present record's header was read
	rest      uint16 // how much of its body was not
	impatient bool   // a read that would wait times out

	mu       sync.Mutex // guards what follows: reading may write an alert
	out      *buffer    // nil unless records are being gathered
	gathered []byte
}

// TLS never shrinks its buffer for input. It stays at a few kilobytes, and not 40, if records are small and come one at a time.
const (
	recordSize = 3 << 10
	headerSize = 5 // ends with the record's length in two bytes
)

// within returns how many of the next bytes belong to the present record, and counts them as read.
func (r *records) within(next []byte) (n int) {
	for ; r.header < headerSize && n < len(next); n, r.header = n+1, r.header+1 {
		r.rest = r.rest<<8 | uint16(next[n])
	}
	body := min(len(next)-n, int(r.rest))
	if r.rest -= uint16(body); r.header == headerSize && r.rest == 0 {
		r.header = 0
	}
	return n + body
}

func (r *records) Read(b []byte) (n int, err error) {
	if len(r.unread) == 0 {
		if r.impatient {
			return 0, os.ErrDeadlineExceeded
		}
		if r.unread, err = r.in.next(); errors.Is(err, io.EOF) { // between two records, TLS would take it for an orderly end
			err = syscall.ECONNRESET
		}
		r.counts.bytesReceived.Add(uint64(len(r.unread)))
	}
	n = copy(b, r.unread[:r.within(r.unread[:min(len(b), len(r.unread))])])
	if r.unread = r.unread[n:]; len(r.unread) == 0 {
		r.unread = nil
		r.in.release()
	}
	return n, err
}

func (r *records) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts.bytesSent.Add(uint64(len(b)))
	if r.out == nil {
		return r.TCPConn.Write(b)
	}
	r.gathered = append(r.gathered, b...)
	return len(b), nil
}

func (r *records) gather() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.out = buffers.Get().(*buffer)
	r.gathered = r.out[:0]
}

func (r *records) flush() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, err := r.TCPConn.Write(r.gathered)
	buffers.Put(r.out)
	r.out, r.gathered = nil, nil
	return err
}

// SetWriteDeadline ignores TLS, which gives its closing alert five seconds. A half-close must wait for a slow reader as data do.
func (r *records) SetWriteDeadline(time.Time) error { return nil }
