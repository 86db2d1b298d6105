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
	kindData   frameKind = 'D'
	kindClose  frameKind = 'C'
	kindReset  frameKind = 'R'
	kindAck    frameKind = 'A'
	kindResume frameKind = 'S'
)

const (
	headerSize           = 13
	maxDataBytes         = 32<<10 - headerSize
	segmentOverheadBytes = 64 // bytes of memory charged for each segment, so that tiny segments also fill a window
)

var errProtocol = errors.New("the other end of a tunnel violated the protocol")

// frame is the wire encoding of one message. The package comment shows the layout.
type frame []byte

func newFrame(k frameKind, count uint64, size int, data []byte) frame {
	f := append(make(frame, 0, headerSize+len(data)), byte(k))
	f = binary.BigEndian.AppendUint64(f, count)
	f = binary.BigEndian.AppendUint32(f, uint32(size))
	return append(f, data...)
}

func (f frame) kind() frameKind { return frameKind(f[0]) }
func (f frame) count() uint64   { return binary.BigEndian.Uint64(f[1:]) }
func (f frame) size() int       { return int(binary.BigEndian.Uint32(f[9:]) & (1<<31 - 1)) }
func (f frame) data() []byte    { return f[headerSize:] }
func (f frame) memoryCost() int { return len(f) + segmentOverheadBytes }

func readFrame(r io.Reader) (frame, error) {
	head := make(frame, headerSize)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, err
	}
	switch k := head.kind(); {
	case k == kindClose, k == kindReset, k == kindAck, k == kindResume:
		return head, nil
	case k != kindData || head.size() > maxDataBytes:
		return nil, fmt.Errorf("%w: frame %q of %d bytes", errProtocol, k, head.size())
	}
	f := make(frame, headerSize+head.size())
	copy(f, head)
	_, err := io.ReadFull(r, f.data())
	return f, err
}
