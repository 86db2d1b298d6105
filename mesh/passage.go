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

// pass names a passage and authenticates its envelopes. Both ends derive it from their TLS session.
type pass struct {
	name shortID
	key  macKey
}

func passOf(qc *quic.Conn) (p pass, err error) {
	session := qc.ConnectionState().TLS
	b, err := session.ExportKeyingMaterial("EXPORTER-isonomia-passage", nil, len(p.name)+len(p.key))
	if err != nil {
		return p, err
	}
	return pass{shortID(b), macKey(b[len(p.name):])}, nil
}

func (p pass) wrap(h hop, manager shortID, packet []byte) []byte {
	return envelope{h, p.name, manager, packet}.seal(p.key, p.name)
}

func (p pass) unwrap(b []byte, h hop) (envelope, bool) {
	e, ok := openEnvelope(b, []macKey{p.key}, p.name)
	return e, ok && e.hop == h && len(e.payload) <= maxCarried
}

// passageSocket is a person's socket. What is written to a manager's virtual address goes through the worker.
type passageSocket struct {
	bufferedConn
	worker net.Addr
	pass   atomic.Pointer[pass] // set before a manager is dialled
}

// bufferedConn hides the methods of a UDP socket with which quic-go would bypass ReadFrom and WriteTo.
type bufferedConn interface {
	net.PacketConn
	SetReadBuffer(bytes int) error
	SetWriteBuffer(bytes int) error
}

func (s *passageSocket) ReadFrom(b []byte) (int, net.Addr, error) {
	n, from, err := s.bufferedConn.ReadFrom(b)
	if p := s.pass.Load(); err == nil && p != nil {
		if e, ok := p.unwrap(b[:n], hopToPerson); ok {
			return copy(b, e.payload), net.UDPAddrFromAddrPort(e.far.virtual()), nil
		}
	}
	return n, from, err
}

func (s *passageSocket) WriteTo(b []byte, to net.Addr) (int, error) {
	packet := b
	if p, a := s.pass.Load(), addrPortOf(to); p != nil && isVirtual(a) {
		packet, to = p.wrap(hopFromPerson, virtualOwner(a), b), s.worker
	}
	_, err := s.bufferedConn.WriteTo(packet, to)
	return len(b), err
}

var errCarriesNothing = errors.New("the node does not forward connections to managers (only workers do, and not right after they start or if they run an earlier release)")

// openPassage asks a worker to carry packets, and returns the managers that it offers. The worker is not authenticated,
// because nothing is entrusted to it.
func (v *Visit) openPassage(ctx context.Context, udp *net.UDPConn, worker netip.AddrPort, id *Identity) (managers []shortID, err error) {
	s := &passageSocket{bufferedConn: udp, worker: net.UDPAddrFromAddrPort(worker)}
	v.tr = &quic.Transport{Conn: s}
	if v.passage, err = v.handshake(ctx, worker, alpnPassage, id, func([]*x509.Certificate) error { return nil }); err != nil {
		return nil, err
	}
	p, err := passOf(v.passage)
	if err != nil {
		return nil, err
	}
	s.pass.Store(&p)
	in, err := v.passage.AcceptUniStream(ctx)
	if err != nil {
		return nil, err
	}
	_ = in.SetReadDeadline(time.Now().Add(helloTimeout))
	names, err := io.ReadAll(io.LimitReader(in, maxExits*int64(len(shortID{}))))
	for name := range slices.Chunk(names, len(shortID{})) {
		if len(name) == len(shortID{}) {
			managers = append(managers, shortID(name))
		}
	}
	return managers, err
}

// callThrough connects v to the first manager that answers through a worker.
func (v *Visit) callThrough(ctx context.Context, udp *net.UDPConn, worker netip.AddrPort, id *Identity, accept func([]*x509.Certificate) error) error {
	var managers []shortID
	err := diagnosed(ctx, worker, func() (err error) {
		managers, err = v.openPassage(ctx, udp, worker, id)
		return err
	})
	switch {
	case isRevocation(err):
		return ErrUnknownPerson
	case errors.As(err, new(*quic.TransportError)), err == nil && len(managers) == 0:
		return errCarriesNothing
	case err != nil:
		return err
	}
	var won atomic.Bool
	qc, err := raceEach(ctx, managers, func(ctx context.Context, manager shortID) (*quic.Conn, error) {
		qc, err := v.handshake(ctx, manager.virtual(), alpnPerson, id, accept)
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
