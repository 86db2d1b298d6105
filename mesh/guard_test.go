package mesh

import (
	"bytes"
	"compress/lzw"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// Kinds that no release sends.
const (
	msgCompressed gossipMessageType = 9
	msgLabel      gossipMessageType = 244
	serfQuery     serfMessageType   = 4
)

type fields = map[string]any

var allVersions = []byte{1, 5, 2, 2, 5, 4}

func message[Kind ~byte](kind Kind, values ...any) []byte {
	b := bytes.NewBuffer([]byte{byte(kind)})
	for _, v := range values {
		codec.NewEncoder(b, &msgpackHandle).MustEncode(v)
	}
	return b.Bytes()
}

func aliveMessage(name string, versions []byte) []byte {
	return message(msgAlive, wireAliveMessage{Incarnation: 1, Node: name, Addr: fakeIP(name), Vsn: versions})
}

func pushPullMessage(name string, versions []byte) []byte {
	const serfPushPull serfMessageType = 2
	ofSerf := message(serfPushPull, fields{"LTime": 1, "StatusLTimes": fields{name: 1}})
	return append(message(msgPushPull, wirePushPull{Nodes: 1, UserStateLen: len(ofSerf)},
		wireNodeState{Incarnation: 1, Name: name, Addr: fakeIP(name), Vsn: versions}), ofSerf...)
}

func userMessage(kind serfMessageType, f fields) []byte {
	return append(message(msgUser), message(kind, f)...)
}

func compound(parts ...[]byte) []byte {
	b := []byte{byte(msgCompound), byte(len(parts))}
	for _, part := range parts {
		b = binary.BigEndian.AppendUint16(b, uint16(len(part)))
	}
	return append(b, slices.Concat(parts...)...)
}

func compressed(plain []byte) []byte {
	var b bytes.Buffer
	w := lzw.NewWriter(&b, lzw.LSB, 8)
	_, _ = w.Write(plain) // a Buffer does not fail
	_ = w.Close()
	return message(msgCompressed, fields{"Buf": b.Bytes()})
}

func checksummed(b []byte) []byte {
	return append(binary.BigEndian.AppendUint32(message(msgChecksum), crc32.ChecksumIEEE(b)), b...)
}

func labelled(b []byte) []byte { return append([]byte{byte(msgLabel), 1, 'x'}, b...) }

func sealedBy(m *Mesh, plain, head []byte) []byte {
	return (*m.gossip.guard.keys.Load())[0].Seal([]byte{gossipEncryptionVersion}, nil, plain, head)
}

func framedBy(m *Mesh, plain []byte) []byte {
	head := binary.BigEndian.AppendUint32(message(msgEncrypted), uint32(len(sealedBy(m, plain, nil))))
	return append(head, sealedBy(m, plain, head)...)
}

// hugeValue is a ping whose field x announces a time of 1 GiB.
var hugeValue = []byte{byte(msgPing), 0x81, 0xa1, 'x', 0xc9, 0x40, 0, 0, 0, 0xff}

// hiddenVersions has short versions after an empty extension. Decoded from bytes, their name counts as part of it.
func hiddenVersions() []byte {
	b := aliveMessage("bad", allVersions)
	b[1] += 2 // fields
	return append(b, "\xa1x\xc7\x00\x01\xa3Vsn\xa1\x01\x00"...)
}

// hiddenValue has a huge value inside bytes whose head serf reads as that of a map of 68 members.
func hiddenValue() []byte {
	content := make([]byte, 0xa0) // this length is read as the first name, which is empty
	copy(content[1:], append(bytes.Repeat([]byte{0xa0, 0}, 67), hugeValue[2:]...))
	ofSerf := slices.Concat([]byte("\x02\x82\xacStatusLTimes\xc4\xa0"), content, []byte("\xa1x\x00"))
	return append(message(msgPushPull, wirePushPull{UserStateLen: len(ofSerf)}), ofSerf...)
}

// Without the guard, each of these causes a panic or a large allocation, or makes "bad" a member.
func badDatagrams() map[string][]byte {
	short := aliveMessage("bad", allVersions[:5])
	return map[string][]byte{
		"short versions":    short,
		"checksummed":       checksummed(short),
		"nested":            compound(message(msgNack, fields{}), compound(short)),
		"compressed":        compound(compressed(compound(short))),
		"expands":           compressed(compressed(append(aliveMessage("bad", allVersions), make([]byte, 200_000)...))),
		"fields by place":   message(msgAlive, []any{1, "bad", []byte(fakeIP("bad")), 0, nil, allVersions[:5]}),
		"hidden versions":   hiddenVersions(),
		"empty filter":      userMessage(serfQuery, fields{"LTime": 5, "Filters": [][]byte{{}}}),
		"empty key request": userMessage(serfQuery, fields{"LTime": 6, "Name": "_serf_install-key"}),
		"huge value":        hugeValue,
	}
}

func badStreamMessages() map[string][]byte {
	return map[string][]byte{
		"empty":              {},
		"long user message":  message(msgUser, fields{"UserMsgLen": int64(1) << 60}),
		"short versions":     pushPullMessage("bad", allVersions[:5]),
		"compressed":         compressed(pushPullMessage("bad", allVersions[:1])),
		"expands to nothing": compressed(nil),
		"expands":            compressed(append(pushPullMessage("bad", allVersions), make([]byte, maxGossipFrameBytes)...)),
		"hidden value":       hiddenValue(),
		"missing nodes":      message(msgPushPull, wirePushPull{Nodes: 1 << 20}),
		"huge value":         hugeValue,
	}
}

// sendStream returns when the receiver has dealt with b.
func sendStream(t *testing.T, from, to *Mesh, b []byte) {
	t.Helper()
	c, err := from.Dial(t.Context(), to.ID(), ProtoGossip)
	testkit.Check(t, err)
	defer c.Close()
	_, _ = c.Write(b) // a refusal resets the stream
	_, _ = io.Copy(io.Discard, c)
}

func sendDatagram(t *testing.T, from, to *Mesh, b []byte) {
	t.Helper()
	testkit.Check(t, (&transport{m: from}).send(b, netip.MustParseAddrPort(to.Addr())))
}

// allocatesLittle counts for the whole process, so its callers are not parallel.
func allocatesLittle(t *testing.T, do func()) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	do()
	runtime.ReadMemStats(&after)
	if mib := (after.TotalAlloc - before.TotalAlloc) >> 20; mib > 64 {
		t.Errorf("%d MiB were allocated", mib)
	}
}

func TestMalformedGossipIsRefused(t *testing.T) {
	manager, worker := newTestCluster(t).pair(t)
	// A sound message follows each bad one. It shows that the test speaks the protocol, and that the manager still listens.
	try := func(name string, send func(*testing.T, *Mesh, *Mesh, []byte), bad, sound []byte) {
		t.Run(name, func(t *testing.T) {
			allocatesLittle(t, func() {
				await(t, "the sound message", func() error {
					send(t, worker, manager, bad)
					send(t, worker, manager, sound)
					if manager.Status(name) == "" {
						return errors.New("it had no effect")
					}
					return nil
				})
			})
			if manager.gossip.living()["bad"] {
				t.Error("the bad message was believed")
			}
		})
	}
	datagram := func(name string, bad []byte) {
		name = "datagram/" + name
		try(name, sendDatagram, bad, sealedBy(worker, checksummed(compound(aliveMessage(name, allVersions))), nil))
	}
	stream := func(name string, bad []byte) {
		name = "stream/" + name
		try(name, sendStream, bad, framedBy(worker, pushPullMessage(name, allVersions)))
	}
	for name, plain := range badDatagrams() {
		datagram(name, sealedBy(worker, plain, nil))
	}
	for name, plain := range badStreamMessages() {
		stream(name, framedBy(worker, plain))
	}
	padded := sealedBy(worker, message(msgAck, fields{"Payload": bytes.Repeat([]byte{0xff}, 16)}), nil)
	padded[0] = 0
	datagram("padded", padded)
	// memberlist refuses a label too, as long as the mesh has none.
	datagram("labelled", labelled(sealedBy(worker, aliveMessage("bad", allVersions[:5]), []byte("x"))))
	stream("labelled", labelled(framedBy(worker, nil)))
	stream("too long", framedBy(worker, append(pushPullMessage("bad", allVersions), make([]byte, maxGossipFrameBytes)...)))
}

// answerGossip makes m give one answer to all gossip streams.
func answerGossip(t *testing.T, m *Mesh, answer []byte) {
	_ = m.Listener(ProtoGossip).Close() // memberlist's
	l := m.Listener(ProtoGossip)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			_, _ = m.gossip.guard.readFrame(c)
			_, _ = c.Write(answer)
			_ = c.Close()
		}
	}()
}

func TestMalformedAnswersAreRefused(t *testing.T) {
	t.Parallel()
	manager, worker := newTestCluster(t).pair(t)
	answerGossip(t, worker, framedBy(worker, pushPullMessage("bad", allVersions[:5])))
	await(t, "a refusal", func() error {
		if err := manager.gossip.meet(worker.ID()); err == nil || !strings.Contains(err.Error(), "5 protocol versions") {
			return errors.Join(errors.New("another outcome"), err)
		}
		return nil
	})
}

// FuzzGossip sends a member's messages to a real node, which must survive whatever the guard lets pass.
func FuzzGossip(f *testing.F) {
	for _, seeds := range []map[string][]byte{badDatagrams(), badStreamMessages()} {
		for _, seed := range seeds {
			f.Add(seed)
		}
	}
	f.Add(pushPullMessage("n", allVersions))
	f.Add(compound(aliveMessage("n", allVersions), userMessage(serfLeave, fields{"LTime": 9, "Node": "n", "Prune": true})))
	for _, kind := range []gossipMessageType{msgPing, msgIndirectPing, msgAck, msgSuspect, msgDead} {
		f.Add(message(kind, fields{"SeqNo": 1, "Incarnation": 1, "Node": "n"}))
	}
	manager, worker := newTestCluster(f).pair(f)
	f.Fuzz(func(t *testing.T, plain []byte) {
		allocatesLittle(t, func() {
			_ = manager.gossip.guard.validateDatagram(plain) // as a stranger would send it
			_, _ = manager.gossip.guard.readFrame(bytes.NewReader(plain))
			if len(plain) < gossipPacket && checkGossipDatagram(plain) == nil {
				sendDatagram(t, worker, manager, sealedBy(worker, plain, nil))
			}
			if checkGossipStreamMessage(plain) == nil {
				sendStream(t, worker, manager, framedBy(worker, plain))
			}
		})
	})
}

// Serf sleeps with its members locked when it prunes a live one, so one message would silence every node.
func TestForgettingALiveNodeBlocksNothing(t *testing.T) {
	t.Parallel()
	a, b := newTestCluster(t).pair(t)
	began := time.Now()
	await(t, "b to be forgotten", func() error {
		sendDatagram(t, b, a, sealedBy(b, userMessage(serfLeave, fields{"LTime": 99, "Node": b.ID(), "Prune": true}), nil))
		if len(a.Members()) > 1 {
			return errors.New("it is a member")
		}
		return nil
	})
	if took := time.Since(began); took >= leaveBroadcast {
		t.Errorf("that took %v", took)
	}
}
