package forward

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"syscall"
)

const lengthPrefixBytes = 2

// datagramStream presents UDP datagrams as a byte stream of length-prefixed frames, so that a UDP flow can be forwarded like a TCP connection.
type datagramStream struct {
	net.Conn                        // used only for addresses and deadlines
	receive  func() ([]byte, error) // waits for a datagram, and returns it with its length prefix
	send     func(datagram []byte)  // may drop the datagram, as UDP does
	close    func()

	unread, unsent []byte
}

func addLengthPrefix(datagram []byte) []byte {
	return append(binary.BigEndian.AppendUint16(make([]byte, 0, lengthPrefixBytes+len(datagram)), uint16(len(datagram))), datagram...)
}

func newDatagramStream(c *net.UDPConn) *datagramStream {
	r := newLazyBufferReader(c)
	send := func(b []byte) {
		if _, err := c.Write(b); errors.Is(err, syscall.ENETUNREACH) { // the container has ended, and only a new flow finds its successor
			_ = c.Close()
		}
	}
	return &datagramStream{Conn: c, send: send, close: func() { _ = c.Close() }, receive: func() ([]byte, error) {
		defer r.release()
		for {
			switch datagram, err := r.next(); {
			case err == nil, err == io.EOF: // io.EOF stands for an empty datagram
				return addLengthPrefix(datagram), nil
			case !errors.Is(err, syscall.ECONNREFUSED): // ECONNREFUSED only means that an earlier datagram was not delivered
				return nil, err
			}
		}
	}}
}

func (f *datagramStream) Read(b []byte) (n int, err error) {
	if len(f.unread) == 0 {
		f.unread, err = f.receive()
	}
	n = copy(b, f.unread)
	f.unread = f.unread[n:]
	return n, err
}

// WriteTo implements io.WriterTo, so that io.Copy allocates no buffer.
func (f *datagramStream) WriteTo(w io.Writer) (total int64, err error) {
	for {
		next, err := f.receive()
		if err != nil {
			return total, err
		}
		n, err := w.Write(next)
		if total += int64(n); err != nil {
			return total, err
		}
	}
}

func (f *datagramStream) Write(b []byte) (int, error) {
	rest := b
	if len(f.unsent) > 0 {
		rest = append(f.unsent, b...)
	}
	for len(rest) >= lengthPrefixBytes {
		end := lengthPrefixBytes + int(binary.BigEndian.Uint16(rest))
		if len(rest) < end {
			break
		}
		f.send(rest[lengthPrefixBytes:end])
		rest = rest[end:]
	}
	f.unsent = append([]byte(nil), rest...)
	return len(b), nil
}

func (f *datagramStream) Close() error { f.close(); return nil }

// CloseWrite closes both directions, because UDP has no end of stream and the instance would never close its side.
func (f *datagramStream) CloseWrite() error { return f.Close() }
