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

// Inside TLS, each end first sends its lot. The one with the higher lot leads: it sends the number of a lane in one byte, or
// closes a link that it does not need. DRBD's bytes follow.

const (
	handshakeTimeout = 10 * time.Second // the other node may have to start its proxy
	ackTimeout       = 5 * time.Second  // until DRBD watches the link itself
	segmentSize      = 1220             // as on the links of proxies
	maxQueued        = 256 << 10        // in a socket, so that a commit does not wait behind megabytes of a resynchronisation
)

// keepAlive soon finds that the other node has forgotten a link. Silence is for DRBD to judge.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: 2 * time.Second, Count: 120}

var (
	errSecret  = errors.New("the mirror's relay on the other node has a different secret")
	errOwnEnd  = errors.New("the address leads back to this node")
	errSurplus = errors.New("the mirror's relay on the other node does not need this connection")
)

// lot is drawn at random by each end.
type lot [16]byte

// link is a connection to the other relay, which has proved the secret.
type link struct {
	*tls.Conn
	socket *net.TCPConn
	theirs lot
	leads  bool // this end does
	lane   byte
}

// tlsConfig is for both ends: they derive one key from the secret, and accept no other.
func tlsConfig(p Pair) (*tls.Config, error) {
	seed, err := hkdf.Key(sha256.New, []byte(p.Secret), nil, magic+p.Name, ed25519.SeedSize)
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
		InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert, // VerifyConnection decides
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 || !public.Equal(s.PeerCertificates[0].PublicKey) {
				return errSecret
			}
			return nil
		},
	}, nil
}

// greet does the handshake. If the other end leads, it also waits for the lane.
func (l *link) greet(ctx context.Context, own lot) error {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, l.close)()
	_ = l.socket.SetKeepAliveConfig(keepAlive)
	l.setOption(unix.TCP_NOTSENT_LOWAT, maxQueued)
	l.setOption(unix.TCP_USER_TIMEOUT, int(ackTimeout.Milliseconds()))
	if _, err := l.Write(own[:]); err != nil {
		return err
	}
	if _, err := io.ReadFull(l, l.theirs[:]); err != nil {
		return err
	}
	if own == l.theirs {
		return errOwnEnd
	}
	if l.leads = bytes.Compare(own[:], l.theirs[:]) > 0; l.leads {
		return nil
	}
	var lane [1]byte
	if _, err := io.ReadFull(l, lane[:]); err != nil || lane[0] >= laneCount {
		return errSurplus
	}
	l.lane = lane[0]
	return nil
}

// close never blocks, unlike that of TLS. l may be nil.
func (l *link) close() {
	if l != nil {
		_ = l.socket.SetLinger(0) // nothing of an old stream is to arrive after a partition
		l.socket.Close()
	}
}

func (l *link) setOption(option, value int) {
	if raw, err := l.socket.SyscallConn(); err == nil {
		setOption(raw, option, value)
	}
}

// setOption is for options of TCP without which a socket still works.
func setOption(c syscall.RawConn, option, value int) {
	_ = c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, value) })
}
