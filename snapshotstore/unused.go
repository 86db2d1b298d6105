package snapshotstore

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// A Moment is a timestamp on the store's own clock, which records when objects were last used. A later moment is greater.
type Moment uint32

// Now returns the store's current time. No future use of an object will have an earlier timestamp.
func (s *Store) Now() Moment { return Moment(s.packs.clock.tick()) }

// Fence is like Now, but the moment is also after every past use. Each call advances the store's clock by a second.
func (s *Store) Fence() Moment { return Moment(s.packs.clock.fence(0)) }

// UnusedPackage is a package that CollectPackages found.
type UnusedPackage struct {
	Root  ID       // zero for leftover objects that belong to no directory, as after an interrupted upload
	Names []string // entries of the package's top directory; empty if that directory is very large
	Bytes int64    // stored size; an object shared by several unused packages counts for the first
}

// CollectPackages removes the packages that are not reachable from keep and were last used before since, and returns
// them. Unlike Collect, it does not wait for the grace time, leaves snapshots alone, and frees all the space at once.
// With dryRun it removes nothing.
func (s *Store) CollectPackages(ctx context.Context, keep []ID, since Moment, dryRun bool) ([]UnusedPackage, error) {
	s.collecting.Lock()
	defer s.collecting.Unlock()
	s.packs.mu.Lock()
	cut := max(uint32(since), s.packs.clock.fence(s.opts.Grace)) // objects older than the grace period are never protected
	cut = min(cut, s.packs.clock.fence(0))
	s.packs.mu.Unlock()
	live, err := s.markReachable(ctx, keep)
	if err != nil {
		return nil, fmt.Errorf("collect packages: %w", err)
	}
	c := &collect{packs: s.packs, ctx: ctx, live: live, cut: cut, eager: true}
	dead := map[ID]loc{}
	var chosen slotSet
	for o := range c.dead {
		if s.OfPackage(o.id) {
			dead[o.id] = o.loc
			chosen.add(o.slot)
		}
	}
	unused, err := s.groupObjectsByPackage(ctx, dead)
	if err != nil || dryRun || len(chosen) == 0 {
		return unused, err
	}
	if err := s.packs.writable(); err != nil {
		return unused, err
	}
	c.only = &chosen
	return unused, c.run()
}

// groupObjectsByPackage groups objects by package, and empties the map. The store keeps no list of roots, so a root is any directory that none of the
// other objects refers to.
func (s *Store) groupObjectsByPackage(ctx context.Context, objects map[ID]loc) ([]UnusedPackage, error) {
	children, roots := map[ID][]tree.Child{}, map[ID][]string{}
	for id := range objects {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		plain, err := s.Get(id)
		if err != nil {
			continue // a damaged object is counted, but not attributed to a package
		}
		o, err := tree.Decode(plain)
		if err != nil {
			continue // not a tree object, so it is a chunk
		}
		children[id] = o.Children()
		if o.Kind == tree.Directory {
			roots[id] = make([]string, len(o.Entries))
			for i, e := range o.Entries {
				roots[id][i] = e.Name
			}
		}
	}
	for _, all := range children {
		for _, child := range all {
			delete(roots, child.ID)
		}
	}
	var found []UnusedPackage
	for _, root := range slices.SortedFunc(maps.Keys(roots), func(a, b ID) int { return bytes.Compare(a[:], b[:]) }) {
		p := UnusedPackage{Root: root, Names: roots[root]}
		for queue := []tree.Child{tree.PackageRoot(root)}; len(queue) > 0; queue = queue[1:] {
			id := queue[0].ID
			if l, ok := objects[id]; ok {
				delete(objects, id)
				p.Bytes, queue = p.Bytes+int64(l.length), append(queue, children[id]...)
			}
		}
		found = append(found, p)
	}
	var rest UnusedPackage
	for _, l := range objects {
		rest.Bytes += int64(l.length)
	}
	if rest.Bytes > 0 {
		found = append(found, rest)
	}
	return found, nil
}
