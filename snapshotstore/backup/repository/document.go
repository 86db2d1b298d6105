package repository

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"sync"

	"github.com/fxamacker/cbor/v2"
	"github.com/klauspost/compress/zstd"
)

const (
	maxDocument     = 32 << 20 // the size limit for an encoded metadata document, in bytes before compression
	minPaddedBytes  = 4 << 10
	lengthFieldSize = 4
)

// The shared zstd and CBOR codecs, created on first use. Their options are constant, so creating them cannot fail.
var (
	compressor = sync.OnceValue(func() *zstd.Encoder {
		return must(zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(256<<10)))
	})
	decompressor = sync.OnceValue(func() *zstd.Decoder {
		return must(zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxDocument)))
	})
	decoder = sync.OnceValue(func() cbor.DecMode {
		return must(cbor.DecOptions{MaxArrayElements: 1 << 20, UTF8: cbor.UTF8DecodeInvalid}.DecMode())
	})
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// paddedLength rounds a length up by the Padmé scheme, so that an object's size reveals little about its content.
func paddedLength(n int) int {
	n = max(n, minPaddedBytes)
	exponent := bits.Len(uint(n)) - 1
	mask := 1<<(exponent-bits.Len(uint(exponent))) - 1
	return (n + mask) &^ mask
}

func appendCompressedCBOR(body []byte, document any) ([]byte, error) {
	encoded, err := cbor.Marshal(document)
	if err != nil {
		return nil, err
	}
	if len(encoded) > maxDocument {
		return nil, fmt.Errorf("the backup's metadata is too large: a record of %d bytes exceeds the limit of %d bytes", len(encoded), maxDocument)
	}
	tail := compressor().EncodeAll(encoded, nil)
	tail = binary.BigEndian.AppendUint32(tail, uint32(len(tail)))
	size := len(body) + len(tail)
	return append(append(body, make([]byte, paddedLength(size)-size)...), tail...), nil
}

// trailingDocumentSize returns how many bytes at the end of an object's plaintext decodeTrailingCBOR needs.
func trailingDocumentSize(end []byte) int {
	if len(end) < lengthFieldSize {
		return lengthFieldSize
	}
	return lengthFieldSize + int(min(binary.BigEndian.Uint32(end[len(end)-lengthFieldSize:]), maxObject))
}

// decodeTrailingCBOR decodes the document at the end of an object's plaintext. It ignores unknown fields.
func decodeTrailingCBOR(plain []byte, into any) error {
	size := trailingDocumentSize(plain)
	if size > len(plain) {
		return fmt.Errorf("%w: this file on the remote is too short for the metadata that it should contain", ErrDamaged)
	}
	encoded, err := decompressor().DecodeAll(plain[len(plain)-size:len(plain)-lengthFieldSize], nil)
	if err == nil {
		err = decoder().Unmarshal(encoded, into)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}
