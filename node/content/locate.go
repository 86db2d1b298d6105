package content

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// locatePatience is how long a person waits for a node that has just died.
const locatePatience = 3 * time.Second

// Lacking returns those of some trees that no node has shown, and the names of the nodes that are up and did not answer. It goes
// by their roots, which eviction deletes, and stores nothing.
func (c *Store) Lacking(ctx context.Context, trees []string) (lacking, silent []string) {
	return lackingIn(ctx, c.sources(""), slices.DeleteFunc(slices.Clone(trees), c.hasRoot))
}

func lackingIn(ctx context.Context, sources []snapshotstore.Source, trees []string) (lacking, silent []string) {
	if len(trees) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, locatePatience)
	defer cancel()
	lacking = slices.Clone(trees)
	var mu sync.Mutex // guards the results
	var asking sync.WaitGroup
	for _, from := range sources {
		asking.Go(func() {
			has, err := rootsAt(ctx, from, trees)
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

func rootsAt(ctx context.Context, from snapshotstore.Source, trees []string) (has []string, _ error) {
	frames, err := from.Objects(ctx, parseIDs(trees))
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
