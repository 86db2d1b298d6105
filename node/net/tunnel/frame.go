package tunnel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// frameKind is the first byte of a frame. The values are part of the wire protocol.
type frameKind byte

const (
	frameKindData   frameKind = 'D'
	frameKindClose  frameKind = 'C'
	frameKindReset  frameKind = 'R'
	frameKindAck    frameKind = 'A'
	frameKindResume frameKind = 'S'
)

const (
	frameHeaderBytes     = 13
	maxFrameDataBytes    = 32<<10 - frameHeaderBytes
	segmentOverheadBytes = 64 // bytes of memory charged for each segment, so that tiny segments also fill a window
)

var errProtocol = errors.New("the other end of a tunnel violated the protocol")

// frame is the wire encoding of one message. The package comment shows the layout.
type frame []byte

func newFrame(k frameKind, count uint64, size int, data []byte) frame {
	f := append(make(frame, 0, frameHeaderBytes+len(data)), byte(k))
	f = binary.BigEndian.AppendUint64(f, count)
	f = binary.BigEndian.AppendUint32(f, uint32(size))
	return append(f, data...)
}

func (f frame) kind() frameKind      { return frameKind(f[0]) }
func (f frame) segmentCount() uint64 { return binary.BigEndian.Uint64(f[1:]) }
func (f frame) size() int            { return int(binary.BigEndian.Uint32(f[9:]) & (1<<31 - 1)) }
func (f frame) data() []byte         { return f[frameHeaderBytes:] }
func (f frame) memoryCost() int      { return len(f) + segmentOverheadBytes }

func readFrame(r io.Reader) (frame, error) {
	head := make(frame, frameHeaderBytes)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, err
	}
	switch k := head.kind(); {
	case k == frameKindClose, k == frameKindReset, k == frameKindAck, k == frameKindResume:
		return head, nil
	case k != frameKindData || head.size() > maxFrameDataBytes:
		return nil, fmt.Errorf("%w: frame %q of %d bytes", errProtocol, k, head.size())
	}
	f := make(frame, frameHeaderBytes+head.size())
	copy(f, head)
	_, err := io.ReadFull(r, f.data())
	return f, err
}
