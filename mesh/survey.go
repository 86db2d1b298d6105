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
	surveyTries = 10 // so that loss is not taken for a firewall
	surveyPause = 200 * time.Millisecond
	smallPacket = 64 // bytes; QUIC resets only packets that are larger than its answer
)

// Surveyor tests the way to nodes from sockets of its own. The zero value is a stranger, who learns no clock.
type Surveyor struct {
	ID        string // of a member
	GossipKey []byte
}

// Way is what a Surveyor found. Sizes are those of IP packets.
type Way struct {
	Sample
	To netip.AddrPort
	// MTU is the largest size that was tried and arrived; 0 if nothing was answered.
	MTU int
	// DirectMTU and RelayMTU are what the node's own packets need, and relayed ones.
	DirectMTU, RelayMTU int
	// ID and Cert are as the node presented them, unverified. They are missing if packets of DirectMTU do not pass both ways.
	ID   string
	Cert *x509.Certificate
}

// ErrNoNode means that another program answers at an address.
var ErrNoNode = errors.New("the program that answers is not an Isonomia node")

// Survey tests the way to HOST:PORT. A small MTU is no error. See Hint for errors other than ErrNoNode.
func (s Surveyor) Survey(ctx context.Context, addr string) (Way, error) {
	to, err := firstToAnswer(ctx, addr)
	if err != nil {
		return Way{}, explainReach(addr, err, time.Now())
	}
	w := measureMTU(ctx, to)
	if w.MTU < w.DirectMTU {
		return w, ctx.Err()
	}
	if _, w.RTT, err = versionQuery().ask(ctx, to); err != nil {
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
		if clock, rtt, err := s.clockQuery(w.ID).ask(ctx, to); err == nil { // fails with an outdated key
			w.Sample = newSample(time.Now(), rtt, clock)
		}
	}
	return w, nil
}

// firstToAnswer returns an IP address of HOST:PORT that answers a small packet.
func firstToAnswer(ctx context.Context, addr string) (netip.AddrPort, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*surveyTries*surveyPause)
	defer cancel()
	ips, err := resolve(ctx, addr)
	if err != nil {
		return netip.AddrPort{}, err
	}
	to, err := raceEach(ctx, ips, func(ctx context.Context, ip netip.AddrPort) (*netip.AddrPort, error) {
		if _, _, err := resetQuery(smallPacket).ask(ctx, ip); err != nil {
			return nil, err
		}
		return &ip, nil
	})
	if err != nil {
		return netip.AddrPort{}, err
	}
	return *to, nil
}

// measureMTU tries common sizes in rising order, because only a size that fails takes time.
func measureMTU(ctx context.Context, to netip.AddrPort) Way {
	headers := 20 + 8
	if to.Addr().Is6() {
		headers = 40 + 8
	}
	w := Way{To: to, MTU: headers + smallPacket, DirectMTU: headers + packetSize, RelayMTU: headers + packetSize + envelopeHead + macSize}
	for _, size := range []int{576, 1000, 1200, w.DirectMTU, w.RelayMTU, 1400, 1500} {
		if _, _, err := resetQuery(size-headers).ask(ctx, to); err != nil {
			break
		}
		w.MTU = size
	}
	return w
}

// query is a datagram that a node answers without keeping any state.
type query struct {
	packet func(try byte) []byte
	parse  func(answer []byte) (try byte, value []byte, ok bool)
}

// resetQuery is a packet of an unknown connection. The answer is a stateless reset (RFC 9000, 10.3), which names no try.
func resetQuery(size int) query {
	b := make([]byte, size)
	_, _ = rand.Read(b) // never fails (crypto/rand)
	b[0] = 0x40
	return query{func(byte) []byte { return b }, func([]byte) (byte, []byte, bool) { return 0, nil, true }}
}

// versionQuery is a packet of a reserved version. The answer repeats its connection id (RFC 9000, 17.2.1).
func versionQuery() query {
	id := append([]byte{8}, rand.Text()[:7]...) // its length first; the try follows
	return query{
		func(try byte) []byte {
			b := make([]byte, packetSize)
			copy(b, append(append([]byte{0xc0, 0x0a, 0x0a, 0x0a, 0x0a}, id...), try))
			return b
		},
		func(b []byte) (byte, []byte, bool) {
			rest, ok := bytes.CutPrefix(b[min(1, len(b)):], append(make([]byte, 5), id...)) // version 0, and our empty id
			if !ok || len(rest) == 0 {
				return 0, nil, false
			}
			return rest[0], nil, true
		},
	}
}

// clockQuery is a ping with room for the node's clock. Unlike a link, it changes neither a path nor Heard.
func (s Surveyor) clockQuery(id string) query {
	key, self := deriveMACKey(s.GossipKey), shorten(s.ID)
	var nonce boot
	_, _ = rand.Read(nonce[:]) // never fails (crypto/rand)
	return query{
		func(try byte) []byte {
			payload := append(ping{Kind: kindPing, Boot: nonce, Sent: int64(try)}.encode(), make([]byte, clockSize)...)
			return envelope{hop: hopDirect, sender: self, payload: payload}.seal(key, shorten(id))
		},
		func(b []byte) (byte, []byte, bool) {
			e, _ := openEnvelope(b, []macKey{key}, self)
			pong, ok := parsePing(e.payload)
			if !ok || pong.Boot != nonce {
				return 0, nil, false
			}
			return byte(pong.Sent), e.payload[len(pong.encode()):], true
		},
	}
}

// ask repeats the query until it is answered. It uses a new socket, which gets no late answer to another query.
func (q query) ask(ctx context.Context, to netip.AddrPort) (value []byte, rtt time.Duration, err error) {
	c, err := (&net.Dialer{Control: unfragmented}).DialContext(ctx, "udp", to.String())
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
		_ = c.SetReadDeadline(time.Now().Add(surveyPause))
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

// peekCertificate breaks a handshake off at the node's certificate, which arrives in packets of full size.
func peekCertificate(ctx context.Context, to netip.AddrPort) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout) // small acknowledgements would prolong it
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
		InsecureSkipVerify: true, // no handshake succeeds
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

// TryPort binds a node's socket, and returns those of the nodes whose answers do not arrive there. It holds the port
// until all have answered, for 2 s at most.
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
	q, buf := versionQuery(), make([]byte, packetSize)
	for range surveyTries {
		for to := range silent {
			_, _ = c.WriteTo(q.packet(0), net.UDPAddrFromAddrPort(to)) // it stays silent
		}
		_ = c.SetReadDeadline(time.Now().Add(surveyPause))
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

// Remembered returns the last address of the node in dir, and its peers. Like Open, it ignores damaged files.
func Remembered(dir string) (address string, peers []Peer) {
	text, _ := readFile(filepath.Join(dir, addressFile), addrTextLimit)
	r, _ := loadPeers(dir)
	return strings.TrimSpace(string(text)), r.Peers
}
