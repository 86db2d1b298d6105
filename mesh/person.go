package mesh

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
)

// maxVisits is how many connections one person may have; more are closed, the oldest first.
const maxVisits = 64

// badCertificate is the TLS alert bad_certificate (42) as an error code of QUIC.
const badCertificate quic.TransportErrorCode = 0x100 + 42

// personTLS returns the TLS configuration for people. It accepts the keys that Config.Person accepts.
func (m *Mesh) personTLS(members *tls.Config) *tls.Config {
	conf := members.Clone()
	conf.NextProtos = []string{alpnPerson}
	conf.VerifyConnection = func(cs tls.ConnectionState) error {
		pub, err := peerKey(cs.PeerCertificates)
		if err != nil {
			return err
		}
		if err := m.cfg.Person(pub); !errors.Is(err, ErrBusy) { // a failed handshake would say that the key is refused
			return err
		}
		return nil
	}
	return conf
}

// servePerson takes a person's streams, which all belong to ProtoPerson, until the connection ends.
func (m *Mesh) servePerson(ctx context.Context, qc *quic.Conn) {
	l, err := newLink(m, qc, person, false)
	if err != nil {
		_ = qc.CloseWithError(connBadHello, "")
		return
	}
	switch err := m.recheckPerson(l.pub); {
	case errors.Is(err, ErrBusy):
		_ = qc.CloseWithError(connBusy, "the node that you contacted is still starting; try again shortly")
		return
	case err != nil:
		_ = qc.CloseWithError(connUnauthorized, "")
		return
	}
	obsolete, err := m.links.add(l)
	if err != nil {
		_ = qc.CloseWithError(connBye, "")
		return
	}
	for _, o := range obsolete {
		o.close(connBusy, "too many connections")
	}
	m.serveLink(ctx, l)
}

// Visit is a person's connection to a member of the cluster.
type Visit struct {
	udp      net.PacketConn
	tr       *quic.Transport
	qc       *quic.Conn
	passage  *quic.Conn // to the worker that carries qc, if one does
	throttle *transferThrottle
	// Chain is the certificate chain that the member presented.
	Chain []*x509.Certificate
}

// Endpoint is an address at which a person may reach a manager.
type Endpoint struct {
	Address string // HOST:PORT
	Carried bool   // a worker is there, which is asked to carry the connection
}

// CallVia connects a person to the first of the endpoints that answers, which may lead through workers. accept sees only the far end, and returns
// nil if that is a member. Errors: ErrUnreachable, and those of accept. If a member or a worker refuses the person, either CallVia returns
// ErrUnknownPerson, or the first read returns ErrUnauthorized.
func CallVia(ctx context.Context, endpoints []Endpoint, id *Identity, accept func(chain []*x509.Certificate) error) (*Visit, error) {
	if len(endpoints) == 0 {
		return nil, ErrUnreachable
	}
	ctx, cancel := context.WithTimeout(ctx, 2*handshakeTimeout)
	defer cancel()
	var mu sync.Mutex // guards won
	won := false
	inTurn := func(chain []*x509.Certificate) error { // accept need not be safe for concurrent use
		mu.Lock()
		defer mu.Unlock()
		if won {
			return context.Canceled
		}
		return accept(chain)
	}
	v, err := raceEach(ctx, endpoints, func(ctx context.Context, at Endpoint) (*Visit, error) {
		ips, err := resolve(ctx, at.Address)
		if err != nil {
			return nil, explainUnreachable(at.Address, err, time.Now())
		}
		return raceEach(ctx, ips, func(ctx context.Context, ip netip.AddrPort) (*Visit, error) {
			v, err := callIP(ctx, ip, at.Carried, id, inTurn)
			if err != nil {
				return nil, fmt.Errorf("%v: %w", ip, err)
			}
			mu.Lock()
			late := won
			won = true
			mu.Unlock()
			if late {
				return nil, errors.Join(context.Canceled, v.Close())
			}
			return v, nil
		})
	})
	if err != nil {
		return nil, errors.Join(ErrUnreachable, err)
	}
	return v, nil
}

func callIP(ctx context.Context, to netip.AddrPort, carried bool, id *Identity, accept func([]*x509.Certificate) error) (*Visit, error) {
	udp, err := net.ListenUDP("udp", nil)
	if err != nil {
		return nil, fmt.Errorf("open socket: %w", err)
	}
	v := &Visit{udp: udp, tr: &quic.Transport{Conn: udp}, throttle: new(transferThrottle)}
	if carried {
		err = v.connectThroughWorker(ctx, udp, to, id, accept)
	} else {
		err = handshakeWithDiagnosis(ctx, to, func() (err error) {
			v.qc, err = v.handshake(ctx, to, alpnPerson, id, accept)
			return err
		})
	}
	if err != nil {
		return nil, errors.Join(err, v.Close())
	}
	v.Chain = v.qc.ConnectionState().TLS.PeerCertificates
	return v, nil
}

func (v *Visit) handshake(ctx context.Context, to netip.AddrPort, alpn string, id *Identity, accept func([]*x509.Certificate) error) (*quic.Conn, error) {
	cert, err := (&certificates{id: id}).get()
	if err != nil {
		return nil, err
	}
	var judged verdict
	qc, err := v.tr.Dial(ctx, net.UDPAddrFromAddrPort(to), &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{alpn}, ServerName: "node.isonomia",
		InsecureSkipVerify:   true, // accept decides
		VerifyConnection:     func(cs tls.ConnectionState) error { return judged.note(accept(cs.PeerCertificates)) },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil },
	}, quicConfig(bulk))
	// The refusal usually arrives after the handshake has ended here, but it may come first.
	if refusal := (*quic.TransportError)(nil); errors.As(err, &refusal) && refusal.Remote && refusal.ErrorCode == badCertificate {
		return nil, fmt.Errorf("%w: %w", ErrUnknownPerson, err)
	}
	return qc, judged.or(err)
}

// Dial opens a stream to the member's API.
func (v *Visit) Dial(ctx context.Context) (net.Conn, error) {
	s, err := v.qc.OpenStreamSync(ctx)
	if err != nil {
		return nil, connError(err)
	}
	c := visitConn{s, v.qc, v.throttle}
	if _, err := c.Write([]byte{byte(ProtoPerson)}); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Close ends the connection.
func (v *Visit) Close() error {
	var err error
	for _, qc := range []*quic.Conn{v.qc, v.passage} {
		if qc != nil {
			err = errors.Join(err, qc.CloseWithError(connBye, ""))
		}
	}
	return errors.Join(err, v.tr.Close(), v.udp.Close())
}

// visitConn is a stream of a Visit as a net.Conn.
type visitConn struct {
	*quic.Stream
	qc       *quic.Conn
	throttle *transferThrottle
}

func (c visitConn) Read(b []byte) (int, error) {
	n, err := c.Stream.Read(b)
	return n, streamError(err)
}

func (c visitConn) Write(b []byte) (int, error) {
	n, err := c.throttle.writeThrottled(c.qc, c.Stream, b)
	return n, streamError(err)
}

// Close closes both directions; quic.Stream.Close closes only the sending one.
func (c visitConn) Close() error {
	_ = c.SetWriteDeadline(time.Now()) // ends a blocked write
	c.CancelRead(streamClosed)
	return c.Stream.Close()
}

func (c visitConn) LocalAddr() net.Addr  { return c.qc.LocalAddr() }
func (c visitConn) RemoteAddr() net.Addr { return c.qc.RemoteAddr() }

// recheckPerson returns an error if the person is no longer accepted.
func (m *Mesh) recheckPerson(pub ed25519.PublicKey) error {
	if m.cfg.Person == nil {
		return ErrUnauthorized
	}
	return m.cfg.Person(pub)
}
