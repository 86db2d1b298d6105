package mesh

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
)

const (
	surveyTries           = 10 // enough attempts that packet loss is not mistaken for a firewall
	pathTestRetryInterval = 200 * time.Millisecond
	smallProbeBytes       = 64 // QUIC answers with a reset only if the packet is larger than the reset
)

// Surveyor tests the network path to nodes, using its own sockets. The zero value acts as a non-member, and so cannot read a node's clock.
type Surveyor struct {
	ID        string // id of the cluster member in whose name the pings are sent
	GossipKey []byte
}

// Way describes the network path to a node, as measured by a Surveyor. Sizes are IP packet sizes.
type Way struct {
	Sample
	To netip.AddrPort
	// MTU is the largest tested packet size that arrived, or 0 if nothing was answered.
	MTU int
	// DirectMTU and RelayMTU are the packet sizes that direct and relayed mesh traffic need.
	DirectMTU, RelayMTU int
	// ID and Cert are what the node presented, unverified. They are empty if packets of size DirectMTU do not get through in both directions.
	ID   string
	Cert *x509.Certificate
}

// ErrNoNode means that the program that answers at an address is not an Isonomia node.
var ErrNoNode = errors.New("the program that answers is not an Isonomia node")

// Survey tests the network path to HOST:PORT. A small MTU is not an error. Use Hint to explain errors other than ErrNoNode.
func (s Surveyor) Survey(ctx context.Context, addr string) (Way, error) {
	to, err := firstRespondingAddress(ctx, addr)
	if err != nil {
		return Way{}, explainUnreachable(addr, err, time.Now())
	}
	w := measureMTU(ctx, to)
	if w.MTU < w.DirectMTU {
		return w, ctx.Err()
	}
	if _, w.RTT, err = quicVersionQuery().sendUntilAnswered(ctx, to); err != nil {
		return w, ErrNoNode
	}
	if w.Cert, err = peekCertificate(ctx, to); timedOut(err) {
		return w, ctx.Err()
	} else if err != nil {
		return w, ErrNoNode
	}
	key, err := peerKey([]*x509.Certificate{w.Cert})
	if err != nil {
		return w, ErrNoNode
	}
	if w.ID = NodeID(key); s.GossipKey != nil && w.ID != s.ID {
		if clock, rtt, err := s.clockPingQuery(w.ID).sendUntilAnswered(ctx, to); err == nil { // the clock query fails if the gossip key is outdated
			w.Sample = newSample(time.Now(), rtt, clock)
		}
	}
	return w, nil
}

// firstRespondingAddress returns an IP address of HOST:PORT that answers a small packet.
func firstRespondingAddress(ctx context.Context, addr string) (netip.AddrPort, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*surveyTries*pathTestRetryInterval)
	defer cancel()
	ips, err := resolve(ctx, addr)
	if err != nil {
		return netip.AddrPort{}, err
	}
	to, err := raceEach(ctx, ips, func(ctx context.Context, ip netip.AddrPort) (*netip.AddrPort, error) {
		if _, _, err := quicResetQuery(smallProbeBytes).sendUntilAnswered(ctx, ip); err != nil {
			return nil, err
		}
		return &ip, nil
	})
	if err != nil {
		return netip.AddrPort{}, err
	}
	return *to, nil
}

// measureMTU finds the largest packet size that reaches the node. It tries common sizes upwards, because only a failure costs a timeout.
func measureMTU(ctx context.Context, to netip.AddrPort) Way {
	headers := 20 + 8
	if to.Addr().Is6() {
		headers = 40 + 8
	}
	w := Way{To: to, MTU: headers + smallProbeBytes, DirectMTU: headers + packetSize, RelayMTU: headers + packetSize + envelopeHeaderSize + macSize}
	for _, size := range []int{576, 1000, 1200, w.DirectMTU, w.RelayMTU, 1400, 1500} {
		if _, _, err := quicResetQuery(size-headers).sendUntilAnswered(ctx, to); err != nil {
			break
		}
		w.MTU = size
	}
	return w
}

// statelessQuery is a datagram that a node answers without keeping any state, with a parser for the answer.
type statelessQuery struct {
	packet func(try byte) []byte
	parse  func(answer []byte) (try byte, value []byte, ok bool)
}

// quicResetQuery returns a packet for an unknown QUIC connection. The answer, a stateless reset (RFC 9000, 10.3), does not identify the attempt.
func quicResetQuery(size int) statelessQuery {
	b := make([]byte, size)
	_, _ = rand.Read(b) // crypto/rand.Read never fails
	b[0] = 0x40
	return statelessQuery{func(byte) []byte { return b }, func([]byte) (byte, []byte, bool) { return 0, nil, true }}
}

// quicVersionQuery returns a packet with a reserved QUIC version. The node's answer echoes the connection id (RFC 9000, 17.2.1).
func quicVersionQuery() statelessQuery {
	id := append([]byte{8}, rand.Text()[:7]...) // QUIC connection id: length prefix and seven random bytes; the attempt number is the eighth
	return statelessQuery{
		func(try byte) []byte {
			b := make([]byte, packetSize)
			copy(b, append(append([]byte{0xc0, 0x0a, 0x0a, 0x0a, 0x0a}, id...), try))
			return b
		},
		func(b []byte) (byte, []byte, bool) {
			rest, ok := bytes.CutPrefix(b[min(1, len(b)):], append(make([]byte, 5), id...)) // the answer has QUIC version 0, then our empty source connection id
			if !ok || len(rest) == 0 {
				return 0, nil, false
			}
			return rest[0], nil, true
		},
	}
}

// clockPingQuery returns a ping that leaves room for the node's clock in the pong. Unlike a connection, it changes neither the node's paths nor its
// last-heard times.
func (s Surveyor) clockPingQuery(id string) statelessQuery {
	key, self := deriveMACKey(s.GossipKey), toShortNodeID(s.ID)
	var nonce boot
	_, _ = rand.Read(nonce[:]) // crypto/rand.Read never fails
	return statelessQuery{
		func(try byte) []byte {
			payload := append(ping{Kind: kindPing, Boot: nonce, Sent: int64(try)}.encode(), make([]byte, timestampSize)...)
			return envelope{hop: hopDirect, sender: self, payload: payload}.encodeWithMAC(key, toShortNodeID(id))
		},
		func(b []byte) (byte, []byte, bool) {
			e, _ := parseAndVerifyEnvelope(b, []macKey{key}, self)
			pong, ok := parsePing(e.payload)
			if !ok || pong.Boot != nonce {
				return 0, nil, false
			}
			return byte(pong.Sent), e.payload[len(pong.encode()):], true
		},
	}
}

// sendUntilAnswered repeats the query until it is answered. It uses a new socket, so that it cannot receive a late answer to another query.
func (q statelessQuery) sendUntilAnswered(ctx context.Context, to netip.AddrPort) (value []byte, rtt time.Duration, err error) {
	c, err := (&net.Dialer{Control: disableFragmentation}).DialContext(ctx, "udp", to.String())
	if err != nil {
		return nil, 0, err
	}
	defer c.Close()
	var sent []time.Time
	buf := make([]byte, packetSize)
	for len(sent) < surveyTries && ctx.Err() == nil {
		packet := q.packet(byte(len(sent)))
		sent = append(sent, time.Now())
		_, err = c.Write(packet)
		_ = c.SetReadDeadline(time.Now().Add(pathTestRetryInterval))
		for err == nil {
			var n int
			n, err = c.Read(buf)
			if try, value, ok := q.parse(buf[:n]); err == nil && ok && int(try) < len(sent) {
				return value, time.Since(sent[try]), nil
			}
		}
		if !timedOut(err) {
			break
		}
	}
	return nil, 0, errors.Join(err, ctx.Err())
}

// peekCertificate returns the node's certificate, and aborts the handshake there. The certificate arrives in full-size packets, which tests the
// return path.
func peekCertificate(ctx context.Context, to netip.AddrPort) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout) // QUIC's own idle timeout would be extended by small acknowledgements
	defer cancel()
	udp, err := net.ListenUDP("udp", nil)
	if err != nil {
		return nil, err
	}
	defer udp.Close()
	tr := &quic.Transport{Conn: udp}
	defer tr.Close()
	var seen atomic.Pointer[x509.Certificate]
	_, err = tr.Dial(ctx, net.UDPAddrFromAddrPort(to), &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{alpnControl}, ServerName: "node.isonomia",
		InsecureSkipVerify: true, // skipping verification is safe, because VerifyConnection rejects every handshake
		VerifyConnection: func(cs tls.ConnectionState) error {
			seen.Store(cs.PeerCertificates[0])
			return ErrUnauthorized
		},
	}, quicConfig(control))
	if cert := seen.Load(); cert != nil {
		return cert, nil
	}
	return nil, err
}

// TryPort binds a node's UDP port, queries the given nodes from it, and returns those whose answers do not arrive. It holds the port for at most 2 s.
func TryPort(bind string, nodes []netip.AddrPort) (silent map[netip.AddrPort]bool, err error) {
	c, err := bindUDP(bind)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	silent = map[netip.AddrPort]bool{}
	for _, to := range nodes {
		silent[to] = true
	}
	q, buf := quicVersionQuery(), make([]byte, packetSize)
	for range surveyTries {
		for to := range silent {
			_, _ = c.WriteTo(q.packet(0), net.UDPAddrFromAddrPort(to)) // after a send error, the node is simply reported as silent
		}
		_ = c.SetReadDeadline(time.Now().Add(pathTestRetryInterval))
		for len(silent) > 0 {
			n, from, err := c.ReadFrom(buf)
			if err != nil {
				break
			}
			if _, _, ok := q.parse(buf[:n]); ok {
				delete(silent, addrPortOf(from))
			}
		}
	}
	return silent, nil
}

// Remembered returns the node's last address and its peers, as stored in dir. Like Open, it ignores damaged files.
func Remembered(dir string) (address string, peers []Peer) {
	text, _ := readFile(filepath.Join(dir, addressFile), addrTextLimit)
	r, _ := loadPeers(dir)
	return strings.TrimSpace(string(text)), r.Peers
}
