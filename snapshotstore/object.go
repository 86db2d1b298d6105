package snapshotstore

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

const (
	storedHeader = upload.HeaderSize
	codecRaw     = upload.CodecRaw
	codecZstd    = upload.CodecZstd
	codecDelta   = 3  // a difference from other objects: in streams only
	decodeSlack  = 16 // spare output bytes that let zstd copy 16 bytes at a time

	// MaxStored bounds the stored bytes of an object.
	MaxStored = storedHeader + tree.MaxObject + sealOverhead
)

// codec converts between plain and stored objects. Callers beyond its number of workers wait. It has no goroutines and
// needs no Close.
type codec struct {
	enc upload.Encoder
	dec *zstd.Decoder
}

func newCodec(workers int) (*codec, error) {
	enc, err := upload.NewEncoder(workers)
	if err != nil {
		return nil, err
	}
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(workers),
		zstd.WithDecoderMaxMemory(tree.MaxObject), zstd.WithDecodeAllCapLimit(true))
	if err != nil {
		return nil, fmt.Errorf("make zstd decoder: %w", err)
	}
	return &codec{enc, dec}, nil
}

// encode appends the stored form of plain to dst[:0] and returns it.
func (c *codec) encode(dst, plain []byte, naming Naming) []byte {
	return c.enc.Encode(dst, plain, byte(naming))
}

// storedInfo is the header of a stored object.
type storedInfo struct {
	codec  byte
	naming Naming
	plain  int // plain length, at most MaxObject
}

// appendStoredHeader appends the header of a stored object, with key number 0: not encrypted.
func appendStoredHeader(dst []byte, naming Naming, codec byte, plain int) []byte {
	return upload.AppendHeader(dst, byte(naming), codec, plain)
}

// parseStored checks the header of a stored object, which must have one of some codecs, and returns the payload.
func parseStored(stored []byte, codecs ...byte) (storedInfo, []byte, error) {
	if len(stored) < storedHeader {
		return storedInfo{}, nil, fmt.Errorf("only %d bytes", len(stored))
	}
	info := storedInfo{codec: stored[0] & 15, naming: Naming(stored[0] >> 4)}
	key := binary.LittleEndian.Uint32(stored[1:])
	plain := binary.LittleEndian.Uint32(stored[5:])
	payload := stored[storedHeader:]
	switch {
	case !slices.Contains(codecs, info.codec):
		return info, nil, fmt.Errorf("unknown format %d", stored[0])
	case info.naming > KeyedNaming:
		return info, nil, fmt.Errorf("unknown naming %d", info.naming)
	case key != 0:
		return info, nil, fmt.Errorf("encrypted with key %d, which this node does not have", key)
	case plain > tree.MaxObject:
		return info, nil, fmt.Errorf("plain length %d exceeds %d", plain, tree.MaxObject)
	case info.codec == codecRaw && len(payload) != int(plain):
		return info, nil, fmt.Errorf("the object has %d bytes, but its header announces %d", len(payload), plain)
	case info.codec != codecRaw && len(payload) >= int(plain):
		return info, nil, fmt.Errorf("the object's header is invalid: it gives an uncompressed size that is not larger than the compressed size")
	}
	info.plain = int(plain)
	return info, payload, nil
}

// decode returns the plain bytes of a stored object: at most MaxObject, whatever stored contains. They may share the
// memory of stored.
func (c *codec) decode(stored []byte, in *tree.Scratch) ([]byte, storedInfo, error) {
	info, payload, err := parseStored(stored, codecRaw, codecZstd)
	if err != nil {
		return nil, info, err
	}
	if info.codec == codecRaw {
		return payload, info, nil
	}
	plain, err := c.dec.DecodeAll(payload, in.Take(info.plain + decodeSlack)[:0])
	if err != nil {
		return nil, info, err
	}
	if len(plain) != info.plain {
		return nil, info, fmt.Errorf("the object has %d bytes, but its header announces %d", len(plain), info.plain)
	}
	return plain, info, nil
}
