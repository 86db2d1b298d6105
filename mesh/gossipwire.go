package mesh

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// gossipMsg is the first byte of a message of memberlist. These are the kinds that the releases send, and no other passes.
type gossipMsg byte

const (
	msgPing         gossipMsg = 0
	msgIndirectPing gossipMsg = 1
	msgAck          gossipMsg = 2
	msgSuspect      gossipMsg = 3
	msgAlive        gossipMsg = 4
	msgDead         gossipMsg = 5
	msgPushPull     gossipMsg = 6
	msgCompound     gossipMsg = 7
	msgUser         gossipMsg = 8 // carries a serfMsg
	msgEncrypted    gossipMsg = 10
	msgNack         gossipMsg = 11
	msgChecksum     gossipMsg = 12
	msgError        gossipMsg = 13
)

// serfMsg is the same for serf, whose queries, events and relays are not used.
type serfMsg byte

const (
	serfLeave serfMsg = 0
	serfJoin  serfMsg = 1
)

const (
	checksumHead = 5 // msgChecksum and a CRC-32
	versionBytes = 6 // lowest, highest and current protocol, of memberlist and of serf
)

// These have all fields of memberlist's types, in their order, so that both decode any input alike.
type (
	wireAlive struct {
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

// wireSerfState has the fields of serf's state up to its only map.
type wireSerfState struct {
	LTime        uint64
	StatusLTimes onlyMap
}

// checkDatagram checks the plaintext of a datagram.
func checkDatagram(b []byte) error {
	if len(b) >= checksumHead && gossipMsg(b[0]) == msgChecksum {
		b = b[checksumHead:]
	}
	return checkPart(b)
}

func checkPart(b []byte) error {
	if len(b) < 2 {
		return errCutShort
	}
	switch kind, body := gossipMsg(b[0]), b[1:]; kind {
	case msgPing, msgIndirectPing, msgAck, msgNack, msgSuspect, msgDead:
		return checkMsgpack(body)
	case msgAlive:
		if err := checkMsgpack(body); err != nil {
			return err
		}
		var alive wireAlive
		if err := codec.NewDecoderBytes(body, &msgpack).Decode(&alive); err != nil {
			return err
		}
		return checkNode(alive.Vsn, alive.Meta)
	case msgUser:
		if kind := serfMsg(body[0]); kind != serfLeave && kind != serfJoin {
			return fmt.Errorf("unexpected Serf message of kind %d", kind)
		}
		return checkMsgpack(body[1:])
	case msgCompound:
		return checkCompound(int(body[0]), body[1:])
	default:
		return fmt.Errorf("unexpected gossip message of kind %d in a datagram", kind)
	}
}

// checkCompound takes count lengths of two bytes, and then the parts. The size of a datagram limits the nesting.
func checkCompound(count int, b []byte) error {
	if len(b) < 2*count {
		return errCutShort
	}
	parts := b[2*count:]
	for i := range count {
		size := int(binary.BigEndian.Uint16(b[2*i:]))
		if size > len(parts) {
			return errCutShort
		}
		if err := checkPart(parts[:size:size]); err != nil {
			return err
		}
		parts = parts[size:]
	}
	return nil
}

// checkStreamMessage checks the plaintext of a request or an answer on a stream.
func checkStreamMessage(b []byte) error {
	if len(b) < 2 {
		return errCutShort
	}
	switch kind, body := gossipMsg(b[0]), b[1:]; kind {
	case msgPing, msgAck, msgError:
		return checkMsgpack(body)
	case msgPushPull:
		return checkPushPull(body)
	default:
		return fmt.Errorf("unexpected gossip message of kind %d on a stream", kind)
	}
}

// checkPushPull takes a header, the nodes, and serf's state. memberlist allocates whatever the header announces.
func checkPushPull(b []byte) error {
	if err := checkMsgpack(b); err != nil {
		return err
	}
	decoder := codec.NewDecoderBytes(b, &msgpack)
	var head wirePushPull
	if err := decoder.Decode(&head); err != nil {
		return err
	}
	for range head.Nodes {
		var node wireNodeState
		if err := decoder.Decode(&node); err != nil {
			return err
		}
		if err := checkNode(node.Vsn, node.Meta); err != nil {
			return err
		}
	}
	ofSerf := b[decoder.NumBytesRead():]
	if len(ofSerf) < 2 || len(ofSerf) != head.UserStateLen {
		return fmt.Errorf("the Serf state has %d bytes, but its header announces %d", len(ofSerf), head.UserStateLen)
	}
	return codec.NewDecoderBytes(ofSerf[1:], &msgpack).Decode(new(wireSerfState))
}

func checkNode(versions, meta []byte) error {
	if len(versions) < versionBytes {
		return fmt.Errorf("a node has %d protocol versions, want %d", len(versions), versionBytes)
	}
	if len(meta) > memberlist.MetaMaxSize {
		return fmt.Errorf("a node has %d bytes of tags, the limit is %d", len(meta), memberlist.MetaMaxSize)
	}
	return nil
}
