package content

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Check reads everything in this node's store, and fetches damaged objects from other nodes.
func (c *Store) Check(ctx context.Context) (api.NodeCheck, error) {
	s := c.cfg.Replica.State()
	out := api.NodeCheck{Node: s.NodeName(c.cfg.Node), Problems: []string{}, Lost: []string{}}
	problems, err := c.cfg.Objects.Check(ctx)
	if err == nil {
		names := c.belongsHere(s)
		var broken []snapshotstore.BrokenTree
		out.Healed, broken, err = c.cfg.Objects.Heal(ctx, slices.Collect(maps.Keys(names)), c.objectSources(""))
		for _, b := range broken {
			out.Lost = append(out.Lost, names[b.Root]+": "+b.String())
		}
		slices.Sort(out.Lost)
	}
	for _, p := range problems {
		out.Problems = append(out.Problems, describe(c.cfg.Objects, p))
	}
	st := c.cfg.Objects.Stats()
	out.Objects, out.Bytes = int64(st.Objects), st.Stored
	return out, err
}

// describe returns a problem, and says if its object is whole again. Another fetch of the node may have come before the check's own.
func describe(objects *snapshotstore.Store, p snapshotstore.Problem) string {
	if p.Aside && len(objects.Absent([]snapshotstore.ID{p.ID})) == 0 {
		return p.String() + "; healed from other nodes"
	}
	return p.String()
}

// belongsHere returns the trees that should be in this node's store: the snapshots that it holds, and the packages of its
// instances. A voter has those of all instances.
func (c *Store) belongsHere(s *state.State) map[snapshotstore.ID]string {
	names := map[snapshotstore.ID][]string{} // several snapshots, or packages, can have the same content
	add := func(tree, what string) {
		if id, err := snapshotstore.ParseID(tree); err == nil && len(names[id]) < maxNames && !slices.Contains(names[id], what) {
			names[id] = append(names[id], what)
		}
	}
	votes := c.votes()
	for _, inst := range s.Instances.All() {
		if inst.Node == c.cfg.Node && inst.Phase != state.Planned || votes && !inst.Obsolete {
			add(inst.Spec.Package, "package of "+inst.Service)
			for service, id := range inst.Spec.Uses {
				add(id, "package of "+service)
			}
		}
	}
	for _, snap := range s.Snapshots.All() {
		if slices.Contains(snap.Holders, c.cfg.Node) {
			what := fmt.Sprintf("snapshot %d of %s", snap.Generation, snap.Service)
			add(snap.ID, what)
			add(snap.Facts, what)
		}
	}
	out := map[snapshotstore.ID]string{}
	for id, all := range names {
		out[id] = strings.Join(all, ", ")
	}
	return out
}

// maxNames bounds what is said of one tree.
const maxNames = 10
