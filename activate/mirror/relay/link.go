package relay

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Inside TLS, each relay first sends a random number. The relay with the higher number leads: it sends one byte (the lane) that says which of DRBD's
// two connections this TLS connection carries, or closes the TLS connection if it is not needed. DRBD's data follows.

const (
	handshakeTimeout = 10 * time.Second // generous, because the other node may first have to start its proxy process
	tcpUserTimeout   = 5 * time.Second  // applies only until DRBD is connected and monitors the link itself
	tcpSegmentSize   = 1220             // in bytes; the same as on connections between the nodes' proxies
	maxQueuedBytes   = 256 << 10        // the send queue of each socket is kept short, so that a commit does not wait behind megabytes of resynchronisation data
)

// tcpKeepAliveConfig quickly detects that the other node has forgotten a connection. It tolerates long silence, because DRBD decides when a peer is dead.
var tcpKeepAliveConfig = net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: 2 * time.Second, Count: 120}

var (
	errWrongSecret     = errors.New("the mirror's relay on the other node has a different secret")
	errConnectedToSelf = errors.New("the address leads back to this node")
	errLinkNotNeeded   = errors.New("the mirror's relay on the other node does not need this connection")
)

// leaderElectionNonce is a random value that each of a mirror's two relays draws. The one with the higher value assigns their connections.
type leaderElectionNonce [16]byte

// peerRelayConn is a TLS connection to the other relay, which has proved that it knows the mirror's secret.
type peerRelayConn struct {
	*tls.Conn
	socket *net.TCPConn
	theirs leaderElectionNonce
	leads  bool // this relay drew the higher random number, and so assigns the connections
	lane   byte
}

// tlsConfig returns the TLS configuration for both client and server. Both derive the same key from the secret, and accept no other key.
func tlsConfig(p Pair) (*tls.Config, error) {
	seed, err := hkdf.Key(sha256.New, []byte(p.Secret), nil, preambleMagic+p.Name, ed25519.SeedSize)
	if err != nil {
		return nil, err
	}
	key := ed25519.NewKeyFromSeed(seed)
	public := key.Public().(ed25519.PublicKey)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		Certificates:       []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: key}},
		InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert, // VerifyConnection checks the peer's key instead of a certificate chain
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 || !public.Equal(s.PeerCertificates[0].PublicKey) {
				return errWrongSecret
			}
			return nil
		},
	}, nil
}

// handshake exchanges random numbers over TLS to elect the leading relay. The other relay then waits to be told which DRBD connection this is.
func (l *peerRelayConn) handshake(ctx context.Context, own leaderElectionNonce) error {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, l.close)()
	_ = l.socket.SetKeepAliveConfig(tcpKeepAliveConfig)
	l.setTCPOption(unix.TCP_NOTSENT_LOWAT, maxQueuedBytes)
	l.setTCPOption(unix.TCP_USER_TIMEOUT, int(tcpUserTimeout.Milliseconds()))
	if _, err := l.Write(own[:]); err != nil {
		return err
	}
	if _, err := io.ReadFull(l, l.theirs[:]); err != nil {
		return err
	}
	if own == l.theirs {
		return errConnectedToSelf
	}
	if l.leads = bytes.Compare(own[:], l.theirs[:]) > 0; l.leads {
		return nil
	}
	var lane [1]byte
	if _, err := io.ReadFull(l, lane[:]); err != nil || lane[0] >= drbdConnectionCount {
		return errLinkNotNeeded
	}
	l.lane = lane[0]
	return nil
}

// close closes the TCP socket directly, because closing the TLS connection could block. l may be nil.
func (l *peerRelayConn) close() {
	if l != nil {
		_ = l.socket.SetLinger(0) // discard unsent data, so that none of an old stream arrives after a partition heals
		l.socket.Close()
	}
}

func (l *peerRelayConn) setTCPOption(option, value int) {
	if raw, err := l.socket.SyscallConn(); err == nil {
		setTCPOption(raw, option, value)
	}
}

// setTCPOption sets an optional TCP option, and ignores errors.
func setTCPOption(c syscall.RawConn, option, value int) {
	_ = c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, value) })
}
