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

	segmentSize          = 16 << 10
	tagSize              = 16
	encryptedSegmentSize = segmentSize + tagSize

	maxObject = 64 << 20 // size limit for any object on a remote
)

// encryptedObjectKind is the object type in an encrypted object's header. It prevents one type of object from being passed off as another.
type encryptedObjectKind byte

const (
	encryptedPackKind   encryptedObjectKind = 'P'
	encryptedIndexKind  encryptedObjectKind = 'I'
	encryptedBackupKind encryptedObjectKind = 'B'
	lockReceiptEnvelope encryptedObjectKind = 'L'
	inventoryEnvelope   encryptedObjectKind = 'D'
)

// keySet holds the encryption keys of a KeyRing, indexed by key id.
type keySet struct {
	byID    map[digest][]byte
	current digest
}

func deriveKey(key, salt []byte, purpose string) []byte {
	out, err := hkdf.Key(sha256.New, key, salt, "isonomia remote 1 "+purpose, keySize)
	if err != nil { // hkdf.Key fails only for an excessive key length, and this length is fixed
		panic(err)
	}
	return out
}

// objectCipher encrypts one object with its own derived key. It works in segments, so that byte ranges can be decrypted separately.
type objectCipher struct {
	aead cipher.AEAD
	size int // size of the encrypted object
}

func (k *keySet) cipherForObject(kind encryptedObjectKind, header []byte, size int) (objectCipher, error) {
	if len(header) < headerSize || !bytes.HasPrefix(header, []byte(envelopeMagic)) {
		return objectCipher{}, fmt.Errorf("%w: bad header", ErrDamaged)
	}
	key := k.byID[digest(header[keyOffset:])]
	switch {
	case header[versionOffset] > formatVersion:
		return objectCipher{}, ErrFormat
	case encryptedObjectKind(header[kindOffset]) != kind || !isValidEncryptedSize(size):
		return objectCipher{}, fmt.Errorf("%w: the header or the size of this file is wrong for a backup file with this name", ErrDamaged)
	case key == nil:
		return objectCipher{}, ErrUnknownKey
	}
	block, err := aes.NewCipher(deriveKey(key, header[:headerSize], "object"))
	if err != nil {
		return objectCipher{}, err
	}
	aead, err := cipher.NewGCM(block)
	return objectCipher{aead, size}, err
}

func isValidEncryptedSize(size int) bool {
	return size > headerSize+tagSize && size <= maxObject && encryptedSize(plaintextSize(size)) == size
}

func segmentCount(plain int) int  { return (plain + segmentSize - 1) / segmentSize }
func encryptedSize(plain int) int { return headerSize + plain + segmentCount(plain)*tagSize }

func plaintextSize(sealed int) int {
	sealed -= headerSize
	return sealed - (sealed+encryptedSegmentSize-1)/encryptedSegmentSize*tagSize
}

// segmentOffset returns where a segment begins in the encrypted object, or the object's size for a segment past its end.
func (e objectCipher) segmentOffset(segment int) int {
	return min(headerSize+segment*encryptedSegmentSize, e.size)
}

// segmentNonce includes the object's size, so that a truncated object does not decrypt.
func (e objectCipher) segmentNonce(segment int) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(make([]byte, 0, 12), uint64(e.size)), uint32(segment))
}

// encryptObject encrypts body, followed by a metadata document, into one object. It reuses the memory of body.
func (k *keySet) encryptObject(kind encryptedObjectKind, body []byte, document any) ([]byte, error) {
	plain, err := appendCompressedCBOR(body, document)
	if err != nil {
		return nil, err
	}
	header := slices.Concat([]byte(envelopeMagic), []byte{formatVersion, byte(kind)}, k.current[:], randomBytes(headerSize-saltOffset))
	e, err := k.cipherForObject(kind, header, encryptedSize(len(plain)))
	if err != nil {
		return nil, err
	}
	object := slices.Grow(plain, e.size-len(plain))[:e.size]
	for i := segmentCount(len(plain)) - 1; i >= 0; i-- { // work backwards, because the header and tags move each segment to a higher offset
		segment := object[e.segmentOffset(i) : e.segmentOffset(i+1)-tagSize]
		copy(segment, object[i*segmentSize:])
		e.aead.Seal(segment[:0], e.segmentNonce(i), segment, nil)
	}
	copy(object, header)
	return object, nil
}

// decryptObject decrypts a whole object in place.
func (k *keySet) decryptObject(kind encryptedObjectKind, object []byte) ([]byte, error) {
	e, err := k.cipherForObject(kind, object, len(object))
	if err != nil {
		return nil, err
	}
	size := plaintextSize(e.size)
	return e.decrypt(object[headerSize:], 0, segmentCount(size)).plaintextBetween(0, size)
}

type decryptedRange struct {
	first int // index of the first segment in data
	data  []byte
	bad   []int // indexes of the segments that failed to decrypt
}

// decrypt decrypts the segments from first up to, but not including, end in place. Segments missing from sealed count as bad.
func (e objectCipher) decrypt(sealed []byte, first, end int) decryptedRange {
	out := decryptedRange{first: first, data: sealed}
	for i := first; i < end; i++ {
		from, to := e.segmentOffset(i)-e.segmentOffset(first), e.segmentOffset(i+1)-e.segmentOffset(first)
		if to <= len(sealed) {
			if plain, err := e.aead.Open(sealed[from:from], e.segmentNonce(i), sealed[from:to], nil); err == nil {
				copy(sealed[(i-first)*segmentSize:], plain)
				continue
			}
		}
		out.bad = append(out.bad, i)
	}
	return out
}

// plaintextBetween returns the plaintext between two offsets of the object. Both must lie within the decrypted range.
func (p decryptedRange) plaintextBetween(from, to int) ([]byte, error) {
	for _, i := range p.bad {
		if from/segmentSize <= i && i < segmentCount(to) {
			return nil, fmt.Errorf("%w: the segment at byte %d cannot be decrypted", ErrDamaged, headerSize+i*encryptedSegmentSize)
		}
	}
	return p.data[from-p.first*segmentSize : to-p.first*segmentSize], nil
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // crypto/rand's Read never fails
	return b
}
