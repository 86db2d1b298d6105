package change

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

// checkNoDataLeftByRename refuses a deploy in which a new service takes the place of one with data, or with AbandonVolumes only warns.
func (n *Deployer) checkNoDataLeftByRename(ctx context.Context, s *state.State, req api.PlanRequest, u *change) error {
	if cmp.Or(req.Kind, state.KindDeploy) != state.KindDeploy {
		return nil
	}
	inFiles := req.Declared
	if len(inFiles) == 0 {
		inFiles = plan.Declared(u.model, nil)
	}
	for _, r := range plan.Renames(parsed.Model, s, &u.plan, u.model, u.draft, inFiles) {
		from, to, what := r.Old.Service, r.New.Service, "data"
		const withSnapshot = "isonomia snapshot %[1]s, and isonomia snapshots export %[1]s -o data.tar. Then deploy with --abandon-volumes, and run " +
			"isonomia snapshots import %[2]s data.tar, and isonomia restore %[2]s"
		copying := fmt.Sprintf(withSnapshot, from, to)
		if r.InVolumes {
			old, next, found := n.volumeLeftByRename(ctx, s, &u.plan, r.ImageChange)
			if !found {
				continue
			}
			if what = "files at " + old.At; old.Own != next.Own { // a snapshot has a service's own volumes in directories of their names
				copying = fmt.Sprintf("isonomia cp -a %s:%s saved. Then deploy with --abandon-volumes, and run isonomia cp -a saved/. %s:%s", from, old.At, to, next.At)
			} else {
				from, to = cmp.Or(old.Shared, from), cmp.Or(next.Shared, to)
				copying = fmt.Sprintf(withSnapshot, from, to)
			}
		}
		problem := fmt.Sprintf("%[2]s seems to be %[1]s under a new name, but would start without the %[3]s of %[1]s", r.Old.Service, r.New.Service, what)
		if !req.AbandonVolumes {
			return &api.Error{Code: api.CodeConflict, Message: problem, Hint: fmt.Sprintf("To keep the data in use, keep the name %s. "+
				"To start without the data, add --abandon-volumes, which deletes nothing. To copy the data, first see that nothing writes to it, and run %s.", from, copying)}
		}
		u.plan.Warnings = append(u.plan.Warnings, problem)
	}
	return nil
}

// volumeLeftByRename returns a volume with files that no service would use any more, and the volume that the new service has at its path instead.
func (n *Deployer) volumeLeftByRename(ctx context.Context, s *state.State, p *diff.Plan, c plan.ImageChange) (old, next state.Bind, found bool) {
	was, now := n.volumesBeforeAndAfter(ctx, s, p, c)
	change := volumes.Change{System: p.System, Service: c.Old.Service, Old: was, OldCovers: volumes.Covers(c.Old.Spec.Launch), Others: []state.Bind{},
		New: slices.DeleteFunc(slices.Clone(now), func(b state.Bind) bool { return b.Own != "" })} // its own volumes are not those of the old service
	if len(was) == 0 || len(now) == 0 {
		return old, next, false
	}
	mounts := plan.SharedMounts(p, s)
	delete(mounts, c.Old.Service)
	for _, o := range n.fetchOrphanedVolumes(ctx, s, c.Node, change) {
		isUsed := false
		for _, binds := range mounts {
			isUsed = isUsed || slices.ContainsFunc(binds, func(b state.Bind) bool { return b.Shared == o.Volume.Shared })
		}
		if i := slices.IndexFunc(now, func(b state.Bind) bool { return b.At == o.Volume.At }); i >= 0 && !isUsed {
			return o.Volume, now[i], true
		}
	}
	return old, next, false
}
