package mesh

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// gossipMessageType is the first byte of a memberlist message. Only the types that Isonomia's releases send are listed, and all others are rejected.
type gossipMessageType byte

const (
	msgPing         gossipMessageType = 0
	msgIndirectPing gossipMessageType = 1
	msgAck          gossipMessageType = 2
	msgSuspect      gossipMessageType = 3
	msgAlive        gossipMessageType = 4
	msgDead         gossipMessageType = 5
	msgPushPull     gossipMessageType = 6
	msgCompound     gossipMessageType = 7
	msgUser         gossipMessageType = 8 // contains a Serf message
	msgEncrypted    gossipMessageType = 10
	msgNack         gossipMessageType = 11
	msgChecksum     gossipMessageType = 12
	msgError        gossipMessageType = 13
)

// serfMessageType is the first byte of a Serf message. Serf's queries, events and relays are not used, and so are rejected.
type serfMessageType byte

const (
	serfLeave serfMessageType = 0
	serfJoin  serfMessageType = 1
)

const (
	checksumHeaderSize   = 5 // one byte for msgChecksum, and four for a CRC-32
	protocolVersionCount = 6 // the lowest, highest and current protocol version, of memberlist and of Serf
)

// These types copy all fields of memberlist's wire types, in the same order, so that both decode any input identically.
type (
	wireAliveMessage struct {
		Incarnation uint32
		Node        string
		Addr        []byte
		Port        uint16
		Meta, Vsn   []byte
	}
	wirePushPull struct {
		Nodes, UserStateLen int
		Join                bool
	}
	wireNodeState struct {
		Name        string
		Addr        []byte
		Port        uint16
		Meta        []byte
		Incarnation uint32
		State       memberlist.NodeStateType
		Vsn         []byte
	}
)

// wireSerfState copies the fields of Serf's push-pull message, up to and including its only map.
type wireSerfState struct {
	LTime        uint64
	StatusLTimes strictMsgpackMap
}

func checkGossipDatagram(b []byte) error {
	if len(b) >= checksumHeaderSize && gossipMessageType(b[0]) == msgChecksum {
		b = b[checksumHeaderSize:]
	}
	return checkGossipMessage(b)
}

func checkGossipMessage(b []byte) error {
	if len(b) < 2 {
		return errGossipTruncated
	}
	switch kind, body := gossipMessageType(b[0]), b[1:]; kind {
	case msgPing, msgIndirectPing, msgAck, msgNack, msgSuspect, msgDead:
		return checkMsgpack(body)
	case msgAlive:
		if err := checkMsgpack(body); err != nil {
			return err
		}
		var alive wireAliveMessage
		if err := codec.NewDecoderBytes(body, &msgpackHandle).Decode(&alive); err != nil {
			return err
		}
		return checkNodeMetadata(alive.Vsn, alive.Meta)
	case msgUser:
		if kind := serfMessageType(body[0]); kind != serfLeave && kind != serfJoin {
			return fmt.Errorf("unexpected Serf message of kind %d", kind)
		}
		return checkMsgpack(body[1:])
	case msgCompound:
		return checkCompoundMessage(int(body[0]), body[1:])
	default:
		return fmt.Errorf("unexpected gossip message of kind %d in a datagram", kind)
	}
}

// checkCompoundMessage validates a compound message: count two-byte lengths, followed by the parts. The size of a datagram limits the nesting.
func checkCompoundMessage(count int, b []byte) error {
	if len(b) < 2*count {
		return errGossipTruncated
	}
	parts := b[2*count:]
	for i := range count {
		size := int(binary.BigEndian.Uint16(b[2*i:]))
		if size > len(parts) {
			return errGossipTruncated
		}
		if err := checkGossipMessage(parts[:size:size]); err != nil {
			return err
		}
		parts = parts[size:]
	}
	return nil
}

func checkGossipStreamMessage(b []byte) error {
	if len(b) < 2 {
		return errGossipTruncated
	}
	switch kind, body := gossipMessageType(b[0]), b[1:]; kind {
	case msgPing, msgAck, msgError:
		return checkMsgpack(body)
	case msgPushPull:
		return checkPushPull(body)
	default:
		return fmt.Errorf("unexpected gossip message of kind %d on a stream", kind)
	}
}

// checkPushPull validates a push-pull message: a header, the nodes, and Serf's state. memberlist would allocate whatever size the header claims.
func checkPushPull(b []byte) error {
	if err := checkMsgpack(b); err != nil {
		return err
	}
	decoder := codec.NewDecoderBytes(b, &msgpackHandle)
	var head wirePushPull
	if err := decoder.Decode(&head); err != nil {
		return err
	}
	for range head.Nodes {
		var node wireNodeState
		if err := decoder.Decode(&node); err != nil {
			return err
		}
		if err := checkNodeMetadata(node.Vsn, node.Meta); err != nil {
			return err
		}
	}
	ofSerf := b[decoder.NumBytesRead():]
	if len(ofSerf) < 2 || len(ofSerf) != head.UserStateLen {
		return fmt.Errorf("the Serf state has %d bytes, but its header announces %d", len(ofSerf), head.UserStateLen)
	}
	return codec.NewDecoderBytes(ofSerf[1:], &msgpackHandle).Decode(new(wireSerfState))
}

func checkNodeMetadata(versions, meta []byte) error {
	if len(versions) < protocolVersionCount {
		return fmt.Errorf("a node has %d protocol versions, want %d", len(versions), protocolVersionCount)
	}
	if len(meta) > memberlist.MetaMaxSize {
		return fmt.Errorf("a node has %d bytes of tags, the limit is %d", len(meta), memberlist.MetaMaxSize)
	}
	return nil
}
