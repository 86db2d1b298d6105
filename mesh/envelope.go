package mesh

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
)

// envelopeHop is the first byte of an envelope, and says which leg of a relayed route it is on. The numbers are part of the wire protocol.
type envelopeHop byte

const (
	hopDirect    envelopeHop = 0x2b
	hopToRelay   envelopeHop = 0x2c
	hopFromRelay envelopeHop = 0x2d

	hopFromPerson envelopeHop = 0x2e
	hopToPerson   envelopeHop = 0x2f
)

// shortNodeID is the first eight bytes of a node's id. Two full ids would not fit into a datagram next to a QUIC packet.
type shortNodeID [8]byte

func toShortNodeID(id string) (s shortNodeID) {
	b, _ := lowerBase32.DecodeString(id) // ignore the error, because an invalid id matches no node
	copy(s[:], b)
	return s
}

// envelope is an authenticated datagram that carries a ping, a pong or a relayed packet over one hop. doc.go shows its format.
type envelope struct {
	hop       envelopeHop
	sender    shortNodeID // the node that sends this hop
	remoteEnd shortNodeID // the destination on the hop to a relay, the origin on the hop from it
	payload   []byte      // the ping, pong or relayed packet; never empty
}

const (
	envelopeHeaderSize = 1 + 2*len(shortNodeID{})
	macSize            = 15 // in bytes: all that is left beside a QUIC packet with an MTU of 1280
)

// macKey is the HMAC key that authenticates envelopes (ping and relay datagrams).
type macKey [sha256.Size]byte

func deriveMACKey(gossipKey []byte) macKey {
	return sha256.Sum256(append([]byte("isonomia envelope key\x00"), gossipKey...))
}

// computeMAC returns the MAC of data. It includes the receiver's id, so that a different node at the same address drops the envelope.
func (k macKey) computeMAC(receiver shortNodeID, data []byte) []byte {
	h := hmac.New(sha256.New, k[:])
	h.Write(receiver[:])
	h.Write(data)
	return h.Sum(nil)[:macSize]
}

func isEnvelope(b []byte) bool {
	return len(b) > envelopeHeaderSize+macSize && envelopeHop(b[0]) >= hopDirect && envelopeHop(b[0]) <= hopToPerson
}

func (e envelope) encodeWithMAC(key macKey, receiver shortNodeID) []byte {
	b := make([]byte, 0, envelopeHeaderSize+len(e.payload)+macSize)
	b = append(b, byte(e.hop))
	b = append(b, e.sender[:]...)
	b = append(b, e.remoteEnd[:]...)
	b = append(b, e.payload...)
	return append(b, key.computeMAC(receiver, b)...)
}

// parseAndVerifyEnvelope parses b, and reports whether its MAC is valid for the receiver under one of the keys. The payload aliases b.
func parseAndVerifyEnvelope(b []byte, keys []macKey, receiver shortNodeID) (envelope, bool) {
	if !isEnvelope(b) {
		return envelope{}, false
	}
	data, mac := b[:len(b)-macSize], b[len(b)-macSize:]
	for _, k := range keys {
		if hmac.Equal(mac, k.computeMAC(receiver, data)) {
			return envelope{envelopeHop(data[0]), shortNodeID(data[1:]), shortNodeID(data[1+len(shortNodeID{}):]), data[envelopeHeaderSize:]}, true
		}
	}
	return envelope{}, false
}

// pingKind is the first byte of a ping or pong. No QUIC or gossip packet begins with these values. They are part of the wire protocol.
type pingKind byte

const (
	kindPing           pingKind = 1
	kindPingWithInvite pingKind = 2 // a ping that asks the receiver to try this path too
	kindPong           pingKind = 3
)

// ping tests one network path in both directions. The pong echoes its fields, so the sender need not remember its pings.
type ping struct {
	Kind   pingKind
	Streak uint8 // how many consecutive earlier pings were answered on this path
	Boot   boot
	Sent   int64    // send time, by the sender's table.now
	To     wireAddr // the address to which a direct ping was sent
	Seen   wireAddr // the source address from which the relay received this message
}

func (p ping) encode() []byte {
	b, _ := binary.Append(nil, binary.BigEndian, p) // encoding never fails, because the struct has a fixed size
	return b
}

// parsePing decodes a ping or pong. It ignores trailing bytes, which a later version may append.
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

func toWireAddr(a netip.AddrPort) wireAddr { return wireAddr{a.Addr().As16(), a.Port()} }

func (w wireAddr) addrPort() netip.AddrPort {
	if w.Port == 0 {
		return netip.AddrPort{}
	}
	return plain(netip.AddrPortFrom(netip.AddrFrom16(w.IP), w.Port))
}
