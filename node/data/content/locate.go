package content

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// locateTreesTimeout limits how long a user waits for the answer of a node that has just died.
const locateTreesTimeout = 3 * time.Second

// Lacking returns the trees (packages or snapshots) that no node confirms having, and the names of the nodes that are up but did not answer. It
// checks only each tree's root object, which eviction deletes, and stores nothing.
func (c *Store) Lacking(ctx context.Context, trees []string) (lacking, silent []string) {
	return findTreesMissingFromAll(ctx, c.objectSources(""), slices.DeleteFunc(slices.Clone(trees), c.hasTreeRoot))
}

func findTreesMissingFromAll(ctx context.Context, sources []snapshotstore.Source, trees []string) (lacking, silent []string) {
	if len(trees) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, locateTreesTimeout)
	defer cancel()
	lacking = slices.Clone(trees)
	var mu sync.Mutex // guards lacking and silent
	var asking sync.WaitGroup
	for _, from := range sources {
		asking.Go(func() {
			has, err := treesWithRootAtSource(ctx, from, trees)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent = append(silent, from.String())
			}
			if lacking = slices.DeleteFunc(lacking, func(tree string) bool { return slices.Contains(has, tree) }); len(lacking) == 0 {
				cancel()
			}
		})
	}
	asking.Wait()
	slices.Sort(silent)
	return lacking, silent
}

func treesWithRootAtSource(ctx context.Context, from snapshotstore.Source, trees []string) (has []string, _ error) {
	frames, err := from.Objects(ctx, snapshotstore.ValidIDs(trees))
	if err != nil {
		return nil, err
	}
	defer frames.Close()
	for frame, err := range snapshotstore.ReadFrames(frames) {
		if err != nil {
			return has, err
		}
		if tree := frame.ID.String(); frame.Stored != nil && slices.Contains(trees, tree) && len(has) < len(trees) {
			has = append(has, tree)
		}
	}
	return has, nil
}
