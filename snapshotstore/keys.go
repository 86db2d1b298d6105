package snapshotstore

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Naming says how an object got its ID. It is part of the stored format.
type Naming byte

const (
	// PlainNaming is BLAKE3 without a key. Packages use it, because the command line computes their IDs and has no keys.
	PlainNaming Naming = 0
	// KeyedNaming is keyed BLAKE3. Snapshots use it, with the cluster's store key or a key derived from their own.
	KeyedNaming Naming = 1
)

// keyring has the keys of KeyedNaming.
type keyring struct {
	keys atomic.Pointer[[]*tree.Key]

	mu      sync.RWMutex // guards what follows: the keys of states
	known   map[[32]byte]*sealer
	sealers map[uint32][]*sealer // by their number
}

// UseKeys replaces the keys of KeyedNaming. The first names new objects; all are tried on objects that are read. It may
// be called at any time: a node learns the cluster's store key after its store is open.
//
// Without keys the store keeps keyed objects, but neither reads nor accepts any (ErrNoKey).
func (s *Store) UseKeys(keys ...[32]byte) {
	s.keys.use(keys)
}

func (r *keyring) use(keys [][32]byte) {
	ring := make([]*tree.Key, 0, len(keys))
	for _, k := range keys {
		ring = append(ring, tree.NewKey(k))
	}
	r.keys.Store(&ring)
}

// first returns the key that names new objects.
func (r *keyring) first() (*tree.Key, error) {
	if ring := *r.keys.Load(); len(ring) > 0 {
		return ring[0], nil
	}
	return nil, ErrNoKey
}

// name returns the ID of a new object.
func (r *keyring) name(plain []byte, naming Naming) (ID, error) {
	if naming == PlainNaming {
		return tree.PlainName(plain), nil
	}
	key, err := r.first()
	if err != nil {
		return ID{}, err
	}
	return key.Name(plain), nil
}

// verify checks plain bytes against their ID.
func (r *keyring) verify(id ID, plain []byte, naming Naming) error {
	if naming == KeyedNaming {
		return r.verifyKeyed(id, plain)
	}
	if got := tree.PlainName(plain); got != id {
		return fmt.Errorf("%w: its content has the hash %s", errDamaged, got)
	}
	return nil
}

func (r *keyring) verifyKeyed(id ID, plain []byte) error {
	ring := *r.keys.Load()
	for _, k := range ring {
		if k.Name(plain) == id {
			return nil
		}
	}
	if len(ring) > 0 || tree.PlainName(plain) == id { // the latter if the format byte is damaged
		return fmt.Errorf("%w: its content does not match its keyed hash", errDamaged)
	}
	return ErrNoKey // a missing key does not mean damage
}
