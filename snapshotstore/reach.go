package snapshotstore

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Reach returns the IDs of all objects that are reachable from root through the lists and directories in this store.
// whole reports whether none of those lists and directories is missing.
func (s *Store) Reach(ctx context.Context, root ID) (ids map[ID]struct{}, whole bool, err error) {
	ids = map[ID]struct{}{}
	whole, err = s.eachReachable(ctx, root, func(id ID) error {
		ids[id] = struct{}{}
		return nil
	})
	if err != nil {
		return nil, false, err
	}
	return ids, whole, nil
}

// eachReachable is Reach for a tree whose IDs need not fit into memory. It may call each more than once for an ID.
func (s *Store) eachReachable(ctx context.Context, root ID, each func(ID) error) (whole bool, err error) {
	whole = true
	seen := map[tree.Child]struct{}{} // lists and directories
	for stack := []tree.Child{tree.AnyRoot(root)}; len(stack) > 0; {
		c := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if _, again := seen[c]; again || c.Kind == tree.Hole {
			continue
		}
		if err := cmp.Or(ctx.Err(), each(c.ID)); err != nil {
			return false, err
		}
		if c.Kind == tree.Chunk {
			continue
		}
		seen[c] = struct{}{}
		switch o, err := s.trees.Object(c); {
		case isAbsent(err):
			whole = false
		case err != nil:
			return false, err
		default:
			stack = append(stack, o.Children()...)
		}
	}
	return whole, nil
}

// OfPackage reports whether an object is here and belongs to a package, rather than to a snapshot.
func (s *Store) OfPackage(id ID) bool {
	head, err := s.header(id)
	return err == nil && Naming(head[0]>>4) == PlainNaming
}

// CheckKeys returns an error if a snapshot refers to an object of a package, or to one encrypted with a key not
// in keys. Unencrypted snapshot objects pass. The store reads with all its keys, so without this check a forged
// snapshot could expose another state's data.
func (s *Store) CheckKeys(ctx context.Context, root ID, keys ...[32]byte) error {
	check, err := s.keyCheck(keys)
	if err != nil {
		return err
	}
	_, err = s.eachReachable(ctx, root, func(id ID) error {
		head, err := s.header(id)
		if err != nil {
			return err
		}
		return check(id, head[:])
	})
	return err
}

// keyCheck returns the test of CheckKeys, for the beginning of a stored object.
func (s *Store) keyCheck(keys [][32]byte) (func(id ID, head []byte) error, error) {
	numbers := []uint32{0}
	for _, k := range keys {
		by, err := s.keys.sealer(&k)
		if err != nil {
			return nil, err
		}
		numbers = append(numbers, by.number)
	}
	return func(id ID, head []byte) error {
		if Naming(head[0]>>4) == PlainNaming || !slices.Contains(numbers, binary.LittleEndian.Uint32(head[1:])) {
			return fmt.Errorf("object %s is refused because it belongs to other data than the snapshot being read: it is not encrypted with one of that snapshot's keys", id)
		}
		return nil
	}, nil
}

// header reads the beginning of a stored object, without verifying it.
func (s *Store) header(id ID) (head [storedHeader]byte, err error) {
	s.packs.mu.RLock()
	l, ok := s.packs.index.lookup(id)
	path := ""
	if ok {
		path = s.packs.pathLocked(l.pack)
	}
	s.packs.mu.RUnlock()
	if !ok {
		return head, &MissingError{id}
	}
	f, err := openPackFile(path)
	if err == nil {
		_, err = f.ReadAt(head[:], int64(l.offset))
		_ = f.Close()
	}
	if err != nil { // Collect has just moved it
		var stored []byte
		stored, err = s.GetRaw(id)
		copy(head[:], stored)
	}
	return head, err
}
