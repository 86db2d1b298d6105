package upload

import (
	"encoding/binary"
	"fmt"

	"github.com/klauspost/compress/zstd"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// The header size and codecs of an object as the snapshot store keeps it. snapshotstore/DESIGN.md has the format.
const (
	HeaderSize = 9
	CodecRaw   = 1
	CodecZstd  = 2

	plainNaming           = 0 // the value of snapshotstore.PlainNaming: the object's ID is a hash without a key
	minCompressionPercent = 3 // the least percentage that zstd must save for an object to be stored compressed
)

// Encoder compresses objects into the form that the snapshot store keeps. If all its workers are busy, further callers wait.
type Encoder struct{ zstd *zstd.Encoder }

// NewEncoder returns an Encoder, which needs no Close.
func NewEncoder(workers int) (Encoder, error) {
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderConcurrency(workers), zstd.WithWindowSize(tree.MaxObject),
		zstd.WithEncoderCRC(false)) // no zstd checksum is needed, because the object's ID is a stronger check
	if err != nil {
		return Encoder{}, fmt.Errorf("make zstd encoder: %w", err)
	}
	return Encoder{enc}, nil
}

// Encode appends the stored form of plain to dst[:0] and returns it.
func (e Encoder) Encode(dst, plain []byte, naming byte) []byte {
	dst = e.zstd.EncodeAll(plain, AppendHeader(dst[:0], naming, CodecZstd, len(plain)))
	if len(plain)-(len(dst)-HeaderSize) < len(plain)*minCompressionPercent/100+1 {
		dst = append(AppendHeader(dst[:0], naming, CodecRaw, len(plain)), plain...)
	}
	return dst
}

// AppendHeader appends the header of a stored object, with key number 0: not encrypted.
func AppendHeader(dst []byte, naming, codec byte, plain int) []byte {
	dst = append(dst, naming<<4|codec)
	dst = binary.LittleEndian.AppendUint32(dst, 0)
	return binary.LittleEndian.AppendUint32(dst, uint32(plain))
}
