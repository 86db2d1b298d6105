package repository

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
)

const (
	envelopeMagic = "ISOR"
	versionOffset = 4
	kindOffset    = 5
	keyOffset     = 6
	saltOffset    = 22
	headerSize    = 54

	segmentSize   = 16 << 10
	tagSize       = 16
	sealedSegment = segmentSize + tagSize

	maxObject = 64 << 20 // bytes of any object on a remote
)

// envelopeKind keeps one kind of object from passing for another.
type envelopeKind byte

const (
	packEnvelope      envelopeKind = 'P'
	indexEnvelope     envelopeKind = 'I'
	backupEnvelope    envelopeKind = 'B'
	receiptEnvelope   envelopeKind = 'L'
	inventoryEnvelope envelopeKind = 'D'
)

// keySet is a KeyRing, ready for use.
type keySet struct {
	byID    map[digest][]byte
	current digest
}

func derive(key, salt []byte, purpose string) []byte {
	out, err := hkdf.Key(sha256.New, key, salt, "isonomia remote 1 "+purpose, keySize)
	if err != nil { // only for other lengths
		panic(err)
	}
	return out
}

// envelope encrypts one object with a key of its own, in segments, so that ranges can be read.
type envelope struct {
	aead cipher.AEAD
	size int // of the object
}

func (k *keySet) envelope(kind envelopeKind, header []byte, size int) (envelope, error) {
	if len(header) < headerSize || !bytes.HasPrefix(header, []byte(envelopeMagic)) {
		return envelope{}, fmt.Errorf("%w: bad header", ErrDamaged)
	}
	key := k.byID[digest(header[keyOffset:])]
	switch {
	case header[versionOffset] > formatVersion:
		return envelope{}, ErrFormat
	case envelopeKind(header[kindOffset]) != kind || !validSize(size):
		return envelope{}, fmt.Errorf("%w: the header or the size of this file is wrong for a backup file with this name", ErrDamaged)
	case key == nil:
		return envelope{}, ErrUnknownKey
	}
	block, err := aes.NewCipher(derive(key, header[:headerSize], "object"))
	if err != nil {
		return envelope{}, err
	}
	aead, err := cipher.NewGCM(block)
	return envelope{aead, size}, err
}

func validSize(size int) bool {
	return size > headerSize+tagSize && size <= maxObject && sealedSize(plainSize(size)) == size
}

func segmentsOf(plain int) int { return (plain + segmentSize - 1) / segmentSize }
func sealedSize(plain int) int { return headerSize + plain + segmentsOf(plain)*tagSize }

func plainSize(sealed int) int {
	sealed -= headerSize
	return sealed - (sealed+sealedSegment-1)/sealedSegment*tagSize
}

// offset returns where a segment begins in the object, or the object's end.
func (e envelope) offset(segment int) int { return min(headerSize+segment*sealedSegment, e.size) }

// nonce includes the object's size, so that a truncated object does not decrypt.
func (e envelope) nonce(segment int) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(make([]byte, 0, 12), uint64(e.size)), uint32(segment))
}

// seal returns the object that holds body and a document. It reuses the memory of body.
func (k *keySet) seal(kind envelopeKind, body []byte, document any) ([]byte, error) {
	plain, err := appendDocument(body, document)
	if err != nil {
		return nil, err
	}
	header := slices.Concat([]byte(envelopeMagic), []byte{formatVersion, byte(kind)}, k.current[:], randomBytes(headerSize-saltOffset))
	e, err := k.envelope(kind, header, sealedSize(len(plain)))
	if err != nil {
		return nil, err
	}
	object := slices.Grow(plain, e.size-len(plain))[:e.size]
	for i := segmentsOf(len(plain)) - 1; i >= 0; i-- { // from the end, because each segment moves up
		segment := object[e.offset(i) : e.offset(i+1)-tagSize]
		copy(segment, object[i*segmentSize:])
		e.aead.Seal(segment[:0], e.nonce(i), segment, nil)
	}
	copy(object, header)
	return object, nil
}

// open decrypts a whole object in place.
func (k *keySet) open(kind envelopeKind, object []byte) ([]byte, error) {
	e, err := k.envelope(kind, object, len(object))
	if err != nil {
		return nil, err
	}
	size := plainSize(e.size)
	return e.decrypt(object[headerSize:], 0, segmentsOf(size)).slice(0, size)
}

// plainRange is a decrypted part of an object.
type plainRange struct {
	first int // segment
	data  []byte
	bad   []int // segments that did not decrypt
}

// decrypt works in place on the segments from first to before end. sealed may end early.
func (e envelope) decrypt(sealed []byte, first, end int) plainRange {
	out := plainRange{first: first, data: sealed}
	for i := first; i < end; i++ {
		from, to := e.offset(i)-e.offset(first), e.offset(i+1)-e.offset(first)
		if to <= len(sealed) {
			if plain, err := e.aead.Open(sealed[from:from], e.nonce(i), sealed[from:to], nil); err == nil {
				copy(sealed[(i-first)*segmentSize:], plain)
				continue
			}
		}
		out.bad = append(out.bad, i)
	}
	return out
}

// slice returns the plain bytes between two offsets of the object, which must lie in the range.
func (p plainRange) slice(from, to int) ([]byte, error) {
	for _, i := range p.bad {
		if from/segmentSize <= i && i < segmentsOf(to) {
			return nil, fmt.Errorf("%w: the segment at byte %d cannot be decrypted", ErrDamaged, headerSize+i*sealedSegment)
		}
	}
	return p.data[from-p.first*segmentSize : to-p.first*segmentSize], nil
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}
