package tunnel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// kind is the first byte of a frame. The values are part of the protocol.
type kind byte

const (
	kindData   kind = 'D'
	kindClose  kind = 'C'
	kindReset  kind = 'R'
	kindAck    kind = 'A'
	kindResume kind = 'S'
)

const (
	headerSize = 13
	maxData    = 32<<10 - headerSize
	overhead   = 64 // of a segment in memory, so that tiny ones fill a window too
)

var errProtocol = errors.New("the other end of a tunnel violated the protocol")

// frame is a frame as it is sent: see the package comment.
type frame []byte

func newFrame(k kind, count uint64, size int, data []byte) frame {
	f := append(make(frame, 0, headerSize+len(data)), byte(k))
	f = binary.BigEndian.AppendUint64(f, count)
	f = binary.BigEndian.AppendUint32(f, uint32(size))
	return append(f, data...)
}

func (f frame) kind() kind    { return kind(f[0]) }
func (f frame) count() uint64 { return binary.BigEndian.Uint64(f[1:]) }
func (f frame) size() int     { return int(binary.BigEndian.Uint32(f[9:]) & (1<<31 - 1)) }
func (f frame) data() []byte  { return f[headerSize:] }
func (f frame) cost() int     { return len(f) + overhead }

func readFrame(r io.Reader) (frame, error) {
	head := make(frame, headerSize)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, err
	}
	switch k := head.kind(); {
	case k == kindClose, k == kindReset, k == kindAck, k == kindResume:
		return head, nil
	case k != kindData || head.size() > maxData:
		return nil, fmt.Errorf("%w: frame %q of %d bytes", errProtocol, k, head.size())
	}
	f := make(frame, headerSize+head.size())
	copy(f, head)
	_, err := io.ReadFull(r, f.data())
	return f, err
}
