package mesh

import (
	"errors"
	"fmt"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

var (
	errGossipTruncated = errors.New("a gossip message is truncated")
	msgpackHandle      codec.MsgpackHandle
)

// checkMsgpack checks that b is a sequence of values without floats or extensions, and that no string extends past its end. The decoder allocates up
// to 4 GiB for an extension, and decodes an empty one differently from a byte slice than from a stream.
func checkMsgpack(b []byte) error {
	for len(b) > 0 {
		var lengthBytes int
		var skip uint64
		switch c := b[0]; {
		case c < 0xa0, c >= 0xe0, c == 0xc0, c == 0xc2, c == 0xc3: // a small msgpack integer, the head of a short map or array, nil or a bool
		case c < 0xc0: // a msgpack fixstr (short string)
			skip = uint64(c - 0xa0)
		case c >= 0xc4 && c <= 0xc6: // msgpack binary data
			lengthBytes = 1 << (c - 0xc4)
		case c >= 0xcc && c <= 0xd3: // a msgpack integer
			skip = 1 << (c % 4)
		case c >= 0xd9 && c <= 0xdb: // a msgpack string
			lengthBytes = 1 << (c - 0xd9)
		case c >= 0xdc: // the head of a msgpack array or map
			skip = 2 << (c % 2)
		default:
			return fmt.Errorf("unexpected value of msgpack type %#x", c)
		}
		if b = b[1:]; lengthBytes > len(b) {
			return errGossipTruncated
		}
		for _, digit := range b[:lengthBytes] {
			skip = skip<<8 | uint64(digit)
		}
		if b = b[lengthBytes:]; skip > uint64(len(b)) {
			return errGossipTruncated
		}
		b = b[skip:]
	}
	return nil
}

// strictMsgpackMap decodes only a msgpack map. For a Go map, the decoder also accepts a string header, and then reads the string's bytes as values
// that checkMsgpack has not validated.
type strictMsgpackMap struct{}

func (*strictMsgpackMap) CodecEncodeSelf(e *codec.Encoder) { e.MustEncode(struct{}{}) }

func (*strictMsgpackMap) CodecDecodeSelf(d *codec.Decoder) {
	var raw codec.Raw
	d.MustDecode(&raw)
	if isMap := raw[0]&0xf0 == 0x80 || raw[0] == 0xde || raw[0] == 0xdf; !isMap {
		panic(errors.New("not a map")) // the decoder recovers this panic, and returns it as an error
	}
}
