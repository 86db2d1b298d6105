package forward

import (
	"context"
	"io"
	"net"
	"os"
	"sync"
	"syscall"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
)

const (
	copyChunkBytes   = 128 << 10          // the most bytes that are read at once
	tlsOverheadBytes = 4 << 10            // upper bound on the bytes that TLS adds to one chunk of data
	maxUnsentBytes   = 2 * copyChunkBytes // limits a socket's unsent data, or a stalled reader would tie up megabytes of kernel memory
)

type copyBuffer [copyChunkBytes + tlsOverheadBytes]byte

var copyBufferPool = sync.Pool{New: func() any { return new(copyBuffer) }}

// lazyBufferReader reads from a socket, and takes a pooled buffer only when data is available.
type lazyBufferReader struct {
	socket syscall.RawConn
	try    func(fd uintptr) bool // the read callback; created once, to avoid an allocation per read
	buf    *copyBuffer
	n      int
	err    error
}

func newLazyBufferReader(c syscall.Conn) *lazyBufferReader {
	r := &lazyBufferReader{}
	r.socket, _ = c.SyscallConn() // fails only for a nil connection
	r.try = func(fd uintptr) bool {
		r.buf = copyBufferPool.Get().(*copyBuffer)
		for r.err = syscall.EINTR; r.err == syscall.EINTR; {
			r.n, r.err = syscall.Read(int(fd), r.buf[:copyChunkBytes])
		}
		if r.n <= 0 {
			r.release()
		}
		return r.err != syscall.EAGAIN
	}
	return r
}

// next waits for data, and returns io.EOF at the end. The data is valid until the next call of next or release.
func (r *lazyBufferReader) next() ([]byte, error) {
	r.release()
	switch err := r.socket.Read(r.try); {
	case err != nil:
		return nil, err
	case r.err != nil:
		return nil, os.NewSyscallError("read", r.err)
	case r.n == 0:
		return nil, io.EOF
	}
	return r.buf[:r.n], nil
}

func (r *lazyBufferReader) release() {
	if r.buf != nil {
		copyBufferPool.Put(r.buf)
		r.buf = nil
	}
}

// copyFromSocket is like io.Copy, but holds neither a buffer nor a pipe while it waits for data.
func copyFromSocket(to io.Writer, from syscall.Conn) (total int64, err error) {
	r := newLazyBufferReader(from)
	defer r.release()
	for {
		data, err := r.next()
		if err == io.EOF {
			return total, nil
		}
		if err != nil {
			return total, err
		}
		n, err := to.Write(data)
		if total += int64(n); err != nil {
			return total, err
		}
	}
}

// Plain is a Stream whose connection carries the client's bytes unchanged, without framing or encryption.
type Plain struct{ Conn net.Conn }

// Join implements Stream.
func (p Plain) Join(ctx context.Context, client net.Conn) {
	splice.Join(ctx, client, p.Conn)
}

// Reset implements Stream.
func (p Plain) Reset() { splice.Reset(p.Conn) }
