package tree

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"sync"

	"github.com/zeebo/blake3"
)

// ID names an object: the hash of its plain bytes.
type ID [32]byte

// String returns the ID as 64 lower-case hexadecimal digits.
func (id ID) String() string { return hex.EncodeToString(id[:]) }

// IsZero reports whether the ID was never set.
func (id ID) IsZero() bool { return id == ID{} }

// Compare orders IDs by their bytes.
func (id ID) Compare(other ID) int { return bytes.Compare(id[:], other[:]) }

// ParseID reads what String returns.
func ParseID(s string) (ID, error) {
	var id ID
	if err := id.UnmarshalText([]byte(s)); err != nil {
		return ID{}, err
	}
	return id, nil
}

// MarshalText implements encoding.TextMarshaler.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. It takes 64 lower-case hexadecimal digits and nothing else.
func (id *ID) UnmarshalText(text []byte) error {
	var out ID
	if len(text) != hex.EncodedLen(len(out)) {
		return fmt.Errorf("parse id %.80q: want 64 hexadecimal digits", text)
	}
	if _, err := hex.Decode(out[:], text); err != nil {
		return fmt.Errorf("parse id %.80q: %w", text, err)
	}
	if !bytes.Equal([]byte(out.String()), text) {
		return fmt.Errorf("parse id %.80q: hexadecimal digits must not be upper case", text)
	}
	*id = out
	return nil
}

// PlainName returns the ID of an object of a package: its BLAKE3 hash.
func PlainName(plain []byte) ID { return blake3.Sum256(plain) }

// Key names the objects of snapshots by their keyed BLAKE3 hash, so that an ID reveals nothing about the content
// without the key. A Key is safe for concurrent use.
type Key struct {
	secret [32]byte
	pool   sync.Pool // of hashers, which are 10 KiB each
}

// NewKey returns the Key of 32 secret bytes.
func NewKey(secret [32]byte) *Key { return &Key{secret: secret} }

// Name returns the ID of an object.
func (k *Key) Name(plain []byte) (id ID) {
	h := k.hasher()
	h.Write(plain)
	h.Sum(id[:0])
	k.pool.Put(h)
	return id
}

// hasher returns a new keyed hash. The caller may put it back into the pool.
func (k *Key) hasher() *blake3.Hasher {
	if h, ok := k.pool.Get().(*blake3.Hasher); ok {
		h.Reset()
		return h
	}
	h, err := blake3.NewKeyed(k.secret[:])
	if err != nil { // only a key of another length is an error, which the type excludes
		panic(err)
	}
	return h
}
