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

// tunnelCredentials has the id and MAC key of a user's tunnel through a worker. Both ends derive them from their TLS session.
type tunnelCredentials struct {
	name shortNodeID
	key  macKey
}

func deriveTunnelCredentials(qc *quic.Conn) (p tunnelCredentials, err error) {
	session := qc.ConnectionState().TLS
	b, err := session.ExportKeyingMaterial("EXPORTER-isonomia-passage", nil, len(p.name)+len(p.key))
	if err != nil {
		return p, err
	}
	return tunnelCredentials{shortNodeID(b), macKey(b[len(p.name):])}, nil
}

func (p tunnelCredentials) wrapPacket(h envelopeHop, manager shortNodeID, packet []byte) []byte {
	return envelope{h, p.name, manager, packet}.encodeWithMAC(p.key, p.name)
}

func (p tunnelCredentials) unwrapPacket(b []byte, h envelopeHop) (envelope, bool) {
	e, ok := parseAndVerifyEnvelope(b, []macKey{p.key}, p.name)
	return e, ok && e.hop == h && len(e.payload) <= maxForwardedPacketBytes
}

// workerTunnelSocket is the user's UDP socket for a tunnel through a worker. Packets written to a manager's virtual address are sent via the worker.
type workerTunnelSocket struct {
	basicPacketConn
	worker net.Addr
	pass   atomic.Pointer[tunnelCredentials] // the tunnel's credentials; set before any manager is dialled
}

// basicPacketConn hides the UDP socket's methods with which quic-go would bypass ReadFrom and WriteTo.
type basicPacketConn interface {
	net.PacketConn
	SetReadBuffer(bytes int) error
	SetWriteBuffer(bytes int) error
}

func (s *workerTunnelSocket) ReadFrom(b []byte) (int, net.Addr, error) {
	n, from, err := s.basicPacketConn.ReadFrom(b)
	if p := s.pass.Load(); err == nil && p != nil {
		if e, ok := p.unwrapPacket(b[:n], hopToPerson); ok {
			return copy(b, e.payload), net.UDPAddrFromAddrPort(e.remoteEnd.virtualAddr()), nil
		}
	}
	return n, from, err
}

func (s *workerTunnelSocket) WriteTo(b []byte, to net.Addr) (int, error) {
	packet := b
	if p, a := s.pass.Load(), addrPortOf(to); p != nil && isVirtualNodeAddr(a) {
		packet, to = p.wrapPacket(hopFromPerson, nodeOfVirtualAddr(a), b), s.worker
	}
	_, err := s.basicPacketConn.WriteTo(packet, to)
	return len(b), err
}

var errNodeDoesNotForward = errors.New("the node does not forward connections to managers (only workers do, and not right after they start or if they run an earlier release)")

// openWorkerTunnel asks a worker to forward packets, and returns the managers that it can reach. The worker sees only ciphertext, so is not authenticated.
func (v *Visit) openWorkerTunnel(ctx context.Context, udp *net.UDPConn, worker netip.AddrPort, id *Identity) (managers []shortNodeID, err error) {
	s := &workerTunnelSocket{basicPacketConn: udp, worker: net.UDPAddrFromAddrPort(worker)}
	v.tr = &quic.Transport{Conn: s}
	if v.passage, err = v.handshake(ctx, worker, alpnPassage, id, func([]*x509.Certificate) error { return nil }); err != nil {
		return nil, err
	}
	p, err := deriveTunnelCredentials(v.passage)
	if err != nil {
		return nil, err
	}
	s.pass.Store(&p)
	in, err := v.passage.AcceptUniStream(ctx)
	if err != nil {
		return nil, err
	}
	_ = in.SetReadDeadline(time.Now().Add(helloTimeout))
	names, err := io.ReadAll(io.LimitReader(in, maxManagersPerTunnel*int64(len(shortNodeID{}))))
	for name := range slices.Chunk(names, len(shortNodeID{})) {
		if len(name) == len(shortNodeID{}) {
			managers = append(managers, shortNodeID(name))
		}
	}
	return managers, err
}

// connectThroughWorker connects v to the first manager that answers through the worker.
func (v *Visit) connectThroughWorker(ctx context.Context, udp *net.UDPConn, worker netip.AddrPort, id *Identity, accept func([]*x509.Certificate) error) error {
	var managers []shortNodeID
	err := handshakeWithDiagnosis(ctx, worker, func() (err error) {
		managers, err = v.openWorkerTunnel(ctx, udp, worker, id)
		return err
	})
	switch {
	case isAccessRevokedError(err):
		return ErrUnknownPerson
	case errors.As(err, new(*quic.TransportError)), err == nil && len(managers) == 0:
		return errNodeDoesNotForward
	case err != nil:
		return err
	}
	var won atomic.Bool
	qc, err := raceEach(ctx, managers, func(ctx context.Context, manager shortNodeID) (*quic.Conn, error) {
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
		if isAccessRevokedError(context.Cause(v.passage.Context())) {
			code = connUnauthorized
		}
		_ = qc.CloseWithError(code, "the worker no longer forwards the connection")
	})
	return nil
}

func isAccessRevokedError(err error) bool {
	var closed *quic.ApplicationError
	return errors.As(err, &closed) && closed.ErrorCode == connUnauthorized
}
