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
	chunk     = 128 << 10 // the most that is read at once
	overhead  = 4 << 10   // more than TLS adds to a chunk
	maxUnsent = 2 * chunk // a reader that stalls would otherwise tie up megabytes in the kernel
)

type buffer [chunk + overhead]byte

var buffers = sync.Pool{New: func() any { return new(buffer) }}

// reader reads a socket, and takes a buffer only when there is something to put into it.
type reader struct {
	socket syscall.RawConn
	try    func(fd uintptr) bool // made once, since it would be allocated at each read
	buf    *buffer
	n      int
	err    error
}

func newReader(c syscall.Conn) *reader {
	r := &reader{}
	r.socket, _ = c.SyscallConn() // fails only for a nil connection
	r.try = func(fd uintptr) bool {
		r.buf = buffers.Get().(*buffer)
		for r.err = syscall.EINTR; r.err == syscall.EINTR; {
			r.n, r.err = syscall.Read(int(fd), r.buf[:chunk])
		}
		if r.n <= 0 {
			r.release()
		}
		return r.err != syscall.EAGAIN
	}
	return r
}

// next waits for data, which are valid until next or release is called. A read of nothing is io.EOF.
func (r *reader) next() ([]byte, error) {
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

func (r *reader) release() {
	if r.buf != nil {
		buffers.Put(r.buf)
		r.buf = nil
	}
}

// pump is io.Copy that holds neither a buffer nor a pipe while it waits.
func pump(to io.Writer, from syscall.Conn) (total int64, err error) {
	r := newReader(from)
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

// Plain is a Stream whose connection carries the client's bytes as they are.
type Plain struct{ Conn net.Conn }

// Join implements Stream.
func (p Plain) Join(ctx context.Context, client net.Conn) {
	splice.Join(ctx, client, p.Conn)
}

// Reset implements Stream.
func (p Plain) Reset() { splice.Reset(p.Conn) }
