package mesh

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
)

// hop is the first byte of an envelope. The numbers are part of the protocol.
type hop byte

const (
	hopDirect    hop = 0x2b
	hopToRelay   hop = 0x2c
	hopFromRelay hop = 0x2d

	hopFromPerson hop = 0x2e
	hopToPerson   hop = 0x2f
)

// shortID is the start of a node's id. Two whole ids do not fit beside a QUIC packet.
type shortID [8]byte

func shorten(id string) (s shortID) {
	b, _ := lowerBase32.DecodeString(id) // an invalid id belongs to no node
	copy(s[:], b)
	return s
}

// envelope carries a ping, a pong or a relayed packet over one hop. doc.go draws it.
type envelope struct {
	hop     hop
	sender  shortID // of this hop
	far     shortID // the destination on the hop to a relay, the origin on the hop from it
	payload []byte  // not empty
}

const (
	envelopeHead = 1 + 2*len(shortID{})
	macSize      = 15 // all that an MTU of 1280 leaves
)

// macKey authenticates envelopes.
type macKey [sha256.Size]byte

func deriveMACKey(gossipKey []byte) macKey {
	return sha256.Sum256(append([]byte("isonomia envelope key\x00"), gossipKey...))
}

// sum covers the receiver, so that another node at the same address drops the envelope.
func (k macKey) sum(receiver shortID, data []byte) []byte {
	h := hmac.New(sha256.New, k[:])
	h.Write(receiver[:])
	h.Write(data)
	return h.Sum(nil)[:macSize]
}

func isEnvelope(b []byte) bool {
	return len(b) > envelopeHead+macSize && hop(b[0]) >= hopDirect && hop(b[0]) <= hopToPerson
}

func (e envelope) seal(key macKey, receiver shortID) []byte {
	b := make([]byte, 0, envelopeHead+len(e.payload)+macSize)
	b = append(b, byte(e.hop))
	b = append(b, e.sender[:]...)
	b = append(b, e.far[:]...)
	b = append(b, e.payload...)
	return append(b, key.sum(receiver, b)...)
}

// openEnvelope reports whether b was sealed for the receiver with one of the keys. The payload points into b.
func openEnvelope(b []byte, keys []macKey, receiver shortID) (envelope, bool) {
	if !isEnvelope(b) {
		return envelope{}, false
	}
	data, mac := b[:len(b)-macSize], b[len(b)-macSize:]
	for _, k := range keys {
		if hmac.Equal(mac, k.sum(receiver, data)) {
			return envelope{hop(data[0]), shortID(data[1:]), shortID(data[1+len(shortID{}):]), data[envelopeHead:]}, true
		}
	}
	return envelope{}, false
}

// pingKind is the first byte of a ping. No QUIC or gossip packet begins with one. The numbers are part of the protocol.
type pingKind byte

const (
	kindPing   pingKind = 1
	kindInvite pingKind = 2 // a ping that asks the receiver to try this path too
	kindPong   pingKind = 3
)

// ping tests one path in both directions. The pong repeats it, so the sender need not remember its pings.
type ping struct {
	Kind   pingKind
	Streak uint8 // how many pings in a row this path has answered before
	Boot   boot
	Sent   int64    // on the sender's table.now
	To     wireAddr // where a direct ping was sent
	Seen   wireAddr // where the relay got this message from
}

func (p ping) encode() []byte {
	b, _ := binary.Append(nil, binary.BigEndian, p) // never fails: the size is fixed
	return b
}

// parsePing ignores bytes that a later version may append.
func parsePing(b []byte) (ping, bool) {
	if len(b) == 0 || pingKind(b[0]) < kindPing || pingKind(b[0]) > kindPong {
		return ping{}, false
	}
	var p ping
	_, err := binary.Decode(b, binary.BigEndian, &p)
	return p, err == nil
}

// wireAddr is an address in a ping. Port 0 means none.
type wireAddr struct {
	IP   [16]byte
	Port uint16
}

func toWire(a netip.AddrPort) wireAddr { return wireAddr{a.Addr().As16(), a.Port()} }

func (w wireAddr) addrPort() netip.AddrPort {
	if w.Port == 0 {
		return netip.AddrPort{}
	}
	return plain(netip.AddrPortFrom(netip.AddrFrom16(w.IP), w.Port))
}
