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

// linkKeepAlive keeps NAT mappings alive, and gives up after 15 minutes, as TCP retransmissions do.
var linkKeepAlive = net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 30 * time.Second, Count: 30}

// proxyTLSLink is a TLS connection between two proxies for one client connection or UDP flow. A close_notify is a half-close; any other end is a reset.
type proxyTLSLink struct {
	net.Conn // the TCP socket; used only for addresses and deadlines
	tls      *tls.Conn
	records  *tlsRecordBatcher
	writing  sync.Mutex
	onClose  atomic.Pointer[func()]
}

// newLink wraps a TCP connection in TLS. side is tls.Client or tls.Server.
func (f *Forwarder) newLink(c *net.TCPConn, side func(net.Conn, *tls.Config) *tls.Conn, cfg *tls.Config) *proxyTLSLink {
	_ = c.SetKeepAliveConfig(linkKeepAlive)
	r := &tlsRecordBatcher{TCPConn: c, in: newLazyBufferReader(c), counts: &f.counts}
	return &proxyTLSLink{Conn: c, tls: side(r, cfg), records: r}
}

// Read waits for one TLS record, and also returns the records that have already arrived behind it.
func (l *proxyTLSLink) Read(b []byte) (int, error) {
	n, err := l.tls.Read(b)
	if err == nil {
		n += l.readBuffered(b[n:])
	}
	return n, err
}

// readBuffered decrypts the records that have already been received, without blocking. crypto/tls keeps any real error for the next read.
func (l *proxyTLSLink) readBuffered(b []byte) (total int) {
	l.records.nonBlocking = true
	for err := error(nil); err == nil && total < len(b); {
		var n int
		n, err = l.tls.Read(b[total:])
		total += n
	}
	l.records.nonBlocking = false
	return total
}

// WriteTo copies the link's data to w, and holds no buffer while it waits.
func (l *proxyTLSLink) WriteTo(w io.Writer) (total int64, err error) {
	for first := make([]byte, 1); ; {
		if _, err := io.ReadFull(l.tls, first); err == io.EOF {
			return total, nil
		} else if err != nil {
			return total, err
		}
		buf := copyBufferPool.Get().(*copyBuffer)
		buf[0] = first[0]
		n, err := w.Write(buf[:1+l.readBuffered(buf[1:])])
		copyBufferPool.Put(buf)
		if total += int64(n); err != nil {
			return total, err
		}
	}
}

// Write encrypts b, and sends all TLS records of each chunk with one system call.
func (l *proxyTLSLink) Write(b []byte) (total int, err error) {
	l.writing.Lock()
	defer l.writing.Unlock()
	for total < len(b) {
		end := min(len(b), total+copyChunkBytes)
		l.records.beginBatch()
		for at := total; at < end && err == nil; at += tlsRecordBytes {
			_, err = l.tls.Write(b[at:min(end, at+tlsRecordBytes)])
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

func (l *proxyTLSLink) CloseWrite() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	return l.tls.CloseWrite()
}

// Close shuts the link down cleanly, unless a write is in progress; then the other end sees a reset.
func (l *proxyTLSLink) Close() error {
	if l.writing.TryLock() {
		_ = l.SetWriteDeadline(time.Now().Add(splice.FlushTimeout))
		_ = l.tls.CloseWrite() // if this fails, the other end sees a reset
		l.writing.Unlock()
	}
	if done := l.onClose.Swap(nil); done != nil {
		(*done)()
	}
	return l.Conn.Close()
}

func (l *proxyTLSLink) Reset() { splice.Reset(l.Conn) }

// SyscallConn exposes the TCP socket, so that package splice can inspect its state.
func (l *proxyTLSLink) SyscallConn() (syscall.RawConn, error) { return l.records.SyscallConn() }

// setAckTimeout makes the kernel close the link if sent data stays unacknowledged for that long; 0 restores the default. Unlike a deadline, this does
// not mistake a busy proxy for a broken network.
func (l *proxyTLSLink) setAckTimeout(within time.Duration) {
	trySetSockopt(l.records.in.socket, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(within.Milliseconds()))
}

// trySetSockopt sets a socket option and ignores errors. Use it only for options without which the socket still works.
func trySetSockopt(c syscall.RawConn, level, option, value int) {
	_ = c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), level, option, value) })
}

// tlsRecordBatcher is the net.Conn below crypto/tls. It reads and writes many TLS records per system call.
type tlsRecordBatcher struct {
	*net.TCPConn
	counts *trafficCounters

	in          *lazyBufferReader
	unread      []byte
	header      int    // bytes of the current record's header that have been read
	rest        uint16 // bytes of the current record's body that are still unread
	nonBlocking bool   // Read returns a timeout error instead of blocking

	mu       sync.Mutex  // guards the fields below, because a TLS read may write an alert
	out      *copyBuffer // nil unless a write batch is open
	gathered []byte
}

// crypto/tls never shrinks its input buffer. With small records, passed to it one at a time, the buffer stays at a few kilobytes instead of 40.
const (
	tlsRecordBytes       = 3 << 10
	tlsRecordHeaderBytes = 5 // a TLS record header ends with the record's length in two bytes
)

// consumeRecordBytes returns how many bytes of next belong to the current TLS record, and counts them as read.
func (r *tlsRecordBatcher) consumeRecordBytes(next []byte) (n int) {
	for ; r.header < tlsRecordHeaderBytes && n < len(next); n, r.header = n+1, r.header+1 {
		r.rest = r.rest<<8 | uint16(next[n])
	}
	body := min(len(next)-n, int(r.rest))
	if r.rest -= uint16(body); r.header == tlsRecordHeaderBytes && r.rest == 0 {
		r.header = 0
	}
	return n + body
}

func (r *tlsRecordBatcher) Read(b []byte) (n int, err error) {
	if len(r.unread) == 0 {
		if r.nonBlocking {
			return 0, os.ErrDeadlineExceeded
		}
		if r.unread, err = r.in.next(); errors.Is(err, io.EOF) { // crypto/tls would treat an EOF between two records as an orderly close
			err = syscall.ECONNRESET
		}
		r.counts.bytesReceived.Add(uint64(len(r.unread)))
	}
	n = copy(b, r.unread[:r.consumeRecordBytes(r.unread[:min(len(b), len(r.unread))])])
	if r.unread = r.unread[n:]; len(r.unread) == 0 {
		r.unread = nil
		r.in.release()
	}
	return n, err
}

func (r *tlsRecordBatcher) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts.bytesSent.Add(uint64(len(b)))
	if r.out == nil {
		return r.TCPConn.Write(b)
	}
	r.gathered = append(r.gathered, b...)
	return len(b), nil
}

func (r *tlsRecordBatcher) beginBatch() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.out = copyBufferPool.Get().(*copyBuffer)
	r.gathered = r.out[:0]
}

func (r *tlsRecordBatcher) flush() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, err := r.TCPConn.Write(r.gathered)
	copyBufferPool.Put(r.out)
	r.out, r.gathered = nil, nil
	return err
}

// SetWriteDeadline ignores the five seconds that crypto/tls allows for close_notify. A half-close must wait for a slow reader, as data does.
func (r *tlsRecordBatcher) SetWriteDeadline(time.Time) error { return nil }
