package forward

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"syscall"
)

const lengthBytes = 2

// framed shows datagrams as a stream in which each follows its length. So a flow takes the same ways as a connection.
type framed struct {
	net.Conn                        // for addresses and deadlines
	receive  func() ([]byte, error) // waits for a datagram, and returns its frame
	send     func(datagram []byte)  // may lose it
	close    func()

	unread, unsent []byte
}

func frame(datagram []byte) []byte {
	return append(binary.BigEndian.AppendUint16(make([]byte, 0, lengthBytes+len(datagram)), uint16(len(datagram))), datagram...)
}

// frameSocket frames a socket that is connected to an instance.
func frameSocket(c *net.UDPConn) *framed {
	r := newReader(c)
	return &framed{Conn: c, send: func(b []byte) { _, _ = c.Write(b) }, close: func() { _ = c.Close() }, receive: func() ([]byte, error) {
		defer r.release()
		for {
			switch datagram, err := r.next(); {
			case err == nil, err == io.EOF: // an empty datagram
				return frame(datagram), nil
			case !errors.Is(err, syscall.ECONNREFUSED): // that only says that an earlier datagram was lost
				return nil, err
			}
		}
	}}
}

func (f *framed) Read(b []byte) (n int, err error) {
	if len(f.unread) == 0 {
		f.unread, err = f.receive()
	}
	n = copy(b, f.unread)
	f.unread = f.unread[n:]
	return n, err
}

// WriteTo spares io.Copy its buffer.
func (f *framed) WriteTo(w io.Writer) (total int64, err error) {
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

func (f *framed) Write(b []byte) (int, error) {
	rest := b
	if len(f.unsent) > 0 {
		rest = append(f.unsent, b...)
	}
	for len(rest) >= lengthBytes {
		end := lengthBytes + int(binary.BigEndian.Uint16(rest))
		if len(rest) < end {
			break
		}
		f.send(rest[lengthBytes:end])
		rest = rest[end:]
	}
	f.unsent = append([]byte(nil), rest...)
	return len(b), nil
}

func (f *framed) Close() error { f.close(); return nil }

// CloseWrite ends both directions: an instance would never end its own.
func (f *framed) CloseWrite() error { return f.Close() }
