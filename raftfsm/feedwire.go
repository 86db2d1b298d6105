package raftfsm

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// feedVersion is the first byte of a follower's hello.
const feedVersion = 1

// frameKind is the first byte of a frame. The numbers never change. A follower skips unknown kinds, and detects a
// missed entry by its indexes.
type frameKind byte

const (
	frameRefusal frameKind = 1 // CBOR refusal: rejects or ends the feed
	frameStatus  frameKind = 2 // CBOR status: sent first, at each change, and as a keep-alive
	frameEntry   frameKind = 3 // previous index(8) index(8) entry
	frameChunk   frameKind = 4 // a piece of a checkpoint
	frameEnd     frameKind = 5 // of a checkpoint
	frameCheck   frameKind = 6 // index(8) digest(32) of State there
)

// Size limits for received frames.
const (
	maxChunkBytes  = 64 << 10
	maxFrameBytes  = 16 + codec.MaxEntryBytes
	maxNoteBytes   = 64 << 10 // refusal, status and unknown kinds
	maxToldServers = 64
	maxIDBytes     = 255
)

// frameLimit returns the maximum length of a frame's body.
func frameLimit(k frameKind) int {
	switch k {
	case frameEntry:
		return maxFrameBytes
	case frameChunk:
		return maxChunkBytes
	case frameEnd:
		return 0
	case frameCheck:
		return 8 + sha256.Size
	}
	return maxNoteBytes
}

// writeFrame writes kind(1) length(4) and the parts of the body.
func writeFrame(w io.Writer, k frameKind, parts ...[]byte) error {
	n := 0
	for _, p := range parts {
		n += len(p)
	}
	head := binary.BigEndian.AppendUint32([]byte{byte(k)}, uint32(n))
	for _, p := range append([][]byte{head}, parts...) {
		if _, err := w.Write(p); err != nil {
			return fmt.Errorf("write to the raft log stream: %w", err)
		}
	}
	return nil
}

// readFrame reads a frame; its body is valid until the next one is read into the same buffer.
func readFrame(r *bufio.Reader, buf []byte) (k frameKind, body []byte, err error) {
	var head [5]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, buf, err
	}
	k = frameKind(head[0])
	n := int64(binary.BigEndian.Uint32(head[1:]))
	if n > int64(frameLimit(k)) {
		return 0, buf, fmt.Errorf("a frame of kind %d in the raft log stream has %d bytes: the limit is %d", k, n, frameLimit(k))
	}
	if int64(cap(buf)) < n {
		buf = make([]byte, n) // at most 1 MiB
	}
	body = buf[:n]
	if _, err := io.ReadFull(r, body); err != nil {
		return 0, buf, codec.NoEOF(err)
	}
	return k, body, nil
}

// hello is a follower's first message.
type hello struct {
	id     string
	epoch  uint64 // cluster epoch in the follower's State
	index  uint64 // of its State; 0 = it has none
	insist bool   // every server is full: accept this follower beyond maxFollowers
	// compare asks only for the server's digest at index. digest is then the sender's own.
	compare bool
	digest  [sha256.Size]byte
}

const (
	helloInsist  = 1
	helloCompare = 2
)

// encode returns version(1) flags(1) epoch(8) index(8) length of id(1) id, and with helloCompare digest(32).
func (h hello) encode() []byte {
	flags := byte(0)
	if h.insist {
		flags |= helloInsist
	}
	if h.compare {
		flags |= helloCompare
	}
	out := binary.BigEndian.AppendUint64([]byte{feedVersion, flags}, h.epoch)
	out = binary.BigEndian.AppendUint64(out, h.index)
	out = append(append(out, byte(len(h.id))), h.id...)
	if h.compare {
		out = append(out, h.digest[:]...)
	}
	return out
}

func readHello(r io.Reader) (h hello, err error) {
	var head [19]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return h, fmt.Errorf("read the handshake of a follower node: %w", codec.NoEOF(err))
	}
	if head[0] != feedVersion {
		return h, fmt.Errorf("a follower node uses the unsupported protocol version %d", head[0])
	}
	id := make([]byte, head[18])
	if _, err := io.ReadFull(r, id); err != nil {
		return h, fmt.Errorf("read a follower's id: %w", codec.NoEOF(err))
	}
	if len(id) == 0 {
		return h, errors.New("a follower node sent no node id")
	}
	h = hello{id: string(id), epoch: binary.BigEndian.Uint64(head[2:]), index: binary.BigEndian.Uint64(head[10:]),
		insist: head[1]&helloInsist != 0, compare: head[1]&helloCompare != 0}
	if h.compare {
		if _, err := io.ReadFull(r, h.digest[:]); err != nil {
			return h, fmt.Errorf("read a follower's digest: %w", codec.NoEOF(err))
		}
	}
	return h, nil
}

// pingByte asks for a status at once. A follower sends nothing else after its hello.
const pingByte = 1

// toldServer is a raft server as listed in a status or a refusal.
type toldServer struct {
	_     struct{} `cbor:",toarray"`
	ID    string
	Voter bool
}

// feedStatus is a server's view of the leader and the raft servers.
type feedStatus struct {
	Leader  string       `cbor:"1,keyasint,omitempty"` // "" = none is known
	Servers []toldServer `cbor:"2,keyasint,omitempty"`
}

// reason says why a node refuses a feed. The numbers never change. After an unknown reason the follower tries the next server.
type reason uint8

const (
	reasonNoServer   reason = 1 // the node is not a raft server; Servers lists those that it knows
	reasonFull       reason = 2 // the server has enough followers
	reasonOutOfTouch reason = 3 // the server knows no leader
	reasonBehind     reason = 4 // the server's State is older than the follower's
	reasonServer     reason = 5 // the follower is a raft server
	reasonUnable     reason = 6 // the server has stopped applying, or is closing
)

func (r reason) String() string {
	names := [...]string{reasonNoServer: "the other node is not a raft server", reasonFull: "the raft server already has enough followers",
		reasonOutOfTouch: "the raft server knows no leader", reasonBehind: "the raft server has an older cluster state than this node", reasonServer: "this node is a raft server",
		reasonUnable: "the raft server must be upgraded, or is shutting down"}
	if int(r) < len(names) && names[r] != "" {
		return names[r]
	}
	return fmt.Sprintf("reason %d", uint8(r))
}

// refusal is the last frame of a feed, with the reason.
type refusal struct {
	Reason  reason       `cbor:"1,keyasint"`
	Leader  string       `cbor:"2,keyasint,omitempty"`
	Servers []toldServer `cbor:"3,keyasint,omitempty"`
}

func (r refusal) Error() string { return r.Reason.String() }

func decodeNote[T any](b []byte, v *T, servers func(*T) []toldServer) error {
	if err := codec.Replies.Unmarshal(b, v); err != nil {
		return fmt.Errorf("decode a frame of the raft log stream: %w", err)
	}
	list := servers(v)
	if len(list) > maxToldServers {
		return fmt.Errorf("decode a frame of the raft log stream: too many servers (%d)", len(list))
	}
	for _, s := range list {
		if s.ID == "" || len(s.ID) > maxIDBytes {
			return fmt.Errorf("decode a frame of the raft log stream: invalid server id of %d bytes", len(s.ID))
		}
	}
	return nil
}

func decodeStatus(b []byte) (s feedStatus, err error) {
	err = decodeNote(b, &s, func(s *feedStatus) []toldServer { return s.Servers })
	return s, err
}

func decodeRefusal(b []byte) (r refusal, err error) {
	err = decodeNote(b, &r, func(r *refusal) []toldServer { return r.Servers })
	return r, err
}

// feedEntry is the body of an entry's frame.
type feedEntry struct {
	prev, index uint64
	entry       []byte
}

func (e feedEntry) head() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, e.prev), e.index)
}

func decodeFeedEntry(b []byte) (e feedEntry, err error) {
	if len(b) < 17 {
		return e, fmt.Errorf("decode an entry of the raft log stream: invalid length of %d bytes", len(b))
	}
	e = feedEntry{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), b[16:]}
	if e.prev >= e.index {
		return e, fmt.Errorf("decode an entry of the raft log stream: index %d cannot follow index %d", e.index, e.prev)
	}
	return e, nil
}

// check is the body of a check's frame.
type check struct {
	index  uint64
	digest [sha256.Size]byte
}

func (c check) encode() []byte {
	return append(binary.BigEndian.AppendUint64(nil, c.index), c.digest[:]...)
}

func decodeCheck(b []byte) (c check, err error) {
	if len(b) != 8+sha256.Size {
		return c, fmt.Errorf("decode a checksum frame of the raft log stream: invalid length of %d bytes", len(b))
	}
	c.index = binary.BigEndian.Uint64(b)
	copy(c.digest[:], b[8:])
	return c, nil
}
