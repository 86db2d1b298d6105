package mesh

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
)

// passageCredentials has the id and MAC key of a user's tunnel through a worker. Both ends derive them from their TLS session.
type passageCredentials struct {
	name shortID
	key  macKey
}

func derivePassageCredentials(qc *quic.Conn) (p passageCredentials, err error) {
	session := qc.ConnectionState().TLS
	b, err := session.ExportKeyingMaterial("EXPORTER-isonomia-passage", nil, len(p.name)+len(p.key))
	if err != nil {
		return p, err
	}
	return passageCredentials{shortID(b), macKey(b[len(p.name):])}, nil
}

func (p passageCredentials) wrap(h envelopeHop, manager shortID, packet []byte) []byte {
	return envelope{h, p.name, manager, packet}.seal(p.key, p.name)
}

func (p passageCredentials) unwrap(b []byte, h envelopeHop) (envelope, bool) {
	e, ok := openEnvelope(b, []macKey{p.key}, p.name)
	return e, ok && e.hop == h && len(e.payload) <= maxForwardedPacketBytes
}

// passageSocket is the user's UDP socket for a tunnel through a worker. Packets written to a manager's virtual address are sent via the worker.
type passageSocket struct {
	basicPacketConn
	worker net.Addr
	pass   atomic.Pointer[passageCredentials] // set before any manager is dialled
}

// basicPacketConn hides the UDP socket's methods with which quic-go would bypass ReadFrom and WriteTo.
type basicPacketConn interface {
	net.PacketConn
	SetReadBuffer(bytes int) error
	SetWriteBuffer(bytes int) error
}

func (s *passageSocket) ReadFrom(b []byte) (int, net.Addr, error) {
	n, from, err := s.basicPacketConn.ReadFrom(b)
	if p := s.pass.Load(); err == nil && p != nil {
		if e, ok := p.unwrap(b[:n], hopToPerson); ok {
			return copy(b, e.payload), net.UDPAddrFromAddrPort(e.far.virtualAddr()), nil
		}
	}
	return n, from, err
}

func (s *passageSocket) WriteTo(b []byte, to net.Addr) (int, error) {
	packet := b
	if p, a := s.pass.Load(), addrPortOf(to); p != nil && isVirtual(a) {
		packet, to = p.wrap(hopFromPerson, nodeOfVirtualAddr(a), b), s.worker
	}
	_, err := s.basicPacketConn.WriteTo(packet, to)
	return len(b), err
}

var errNodeDoesNotForward = errors.New("the node does not forward connections to managers (only workers do, and not right after they start or if they run an earlier release)")

// openPassage asks a worker to forward packets, and returns the managers that it can reach. The worker sees only ciphertext, so is not authenticated.
func (v *Visit) openPassage(ctx context.Context, udp *net.UDPConn, worker netip.AddrPort, id *Identity) (managers []shortID, err error) {
	s := &passageSocket{basicPacketConn: udp, worker: net.UDPAddrFromAddrPort(worker)}
	v.tr = &quic.Transport{Conn: s}
	if v.passage, err = v.handshake(ctx, worker, alpnPassage, id, func([]*x509.Certificate) error { return nil }); err != nil {
		return nil, err
	}
	p, err := derivePassageCredentials(v.passage)
	if err != nil {
		return nil, err
	}
	s.pass.Store(&p)
	in, err := v.passage.AcceptUniStream(ctx)
	if err != nil {
		return nil, err
	}
	_ = in.SetReadDeadline(time.Now().Add(helloTimeout))
	names, err := io.ReadAll(io.LimitReader(in, maxManagersPerPassage*int64(len(shortID{}))))
	for name := range slices.Chunk(names, len(shortID{})) {
		if len(name) == len(shortID{}) {
			managers = append(managers, shortID(name))
		}
	}
	return managers, err
}

// connectThroughWorker connects v to the first manager that answers through the worker.
func (v *Visit) connectThroughWorker(ctx context.Context, udp *net.UDPConn, worker netip.AddrPort, id *Identity, accept func([]*x509.Certificate) error) error {
	var managers []shortID
	err := handshakeWithDiagnosis(ctx, worker, func() (err error) {
		managers, err = v.openPassage(ctx, udp, worker, id)
		return err
	})
	switch {
	case isRevocation(err):
		return ErrUnknownPerson
	case errors.As(err, new(*quic.TransportError)), err == nil && len(managers) == 0:
		return errNodeDoesNotForward
	case err != nil:
		return err
	}
	var won atomic.Bool
	qc, err := raceEach(ctx, managers, func(ctx context.Context, manager shortID) (*quic.Conn, error) {
		qc, err := v.handshake(ctx, manager.virtualAddr(), alpnPerson, id, accept)
		if err == nil && won.Swap(true) {
			return nil, errors.Join(context.Canceled, qc.CloseWithError(connBye, ""))
		}
		return qc, err
	})
	if err != nil {
		return fmt.Errorf("the node that you contacted answers, but no manager can be reached through that node: %w", err)
	}
	v.qc = qc
	context.AfterFunc(v.passage.Context(), func() {
		code := connStale
		if isRevocation(context.Cause(v.passage.Context())) {
			code = connUnauthorized
		}
		_ = qc.CloseWithError(code, "the worker no longer forwards the connection")
	})
	return nil
}

func isRevocation(err error) bool {
	var closed *quic.ApplicationError
	return errors.As(err, &closed) && closed.ErrorCode == connUnauthorized
}
