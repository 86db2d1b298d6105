package snapshotstore

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// Reach returns the IDs of all objects that are reachable from root through the lists and directories in this store.
// whole reports whether none of those lists and directories is missing.
func (s *Store) Reach(ctx context.Context, root ID) (ids map[ID]struct{}, whole bool, err error) {
	ids, whole = map[ID]struct{}{root: {}}, true
	seen := map[tree.Child]struct{}{} // lists and directories
	for stack := []tree.Child{tree.AnyRoot(root)}; len(stack) > 0; {
		c := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if _, again := seen[c]; again {
			continue
		}
		seen[c] = struct{}{}
		o, err := s.trees.Object(c)
		if isAbsent(err) {
			whole = false
			continue
		}
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return nil, false, err
		}
		for _, child := range o.Children() {
			if child.Kind == tree.Hole {
				continue
			}
			ids[child.ID] = struct{}{}
			if child.Kind != tree.Chunk {
				stack = append(stack, child)
			}
		}
	}
	return ids, whole, nil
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
	ids, _, err := s.Reach(ctx, root)
	if err != nil {
		return err
	}
	for id := range ids {
		head, err := s.header(id)
		if err != nil {
			return err
		}
		if err := check(id, head[:]); err != nil {
			return err
		}
	}
	return nil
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
			return fmt.Errorf("its object %s belongs to other data", id)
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
