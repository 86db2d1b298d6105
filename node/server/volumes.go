package server

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/image/database"
	"github.com/isonomia-mesh/isonomia/internal/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

// checkPlan runs the checks that planning from State cannot do: of the caller's rights, and of what the nodes have on their disks.
func (n *deploys) checkPlan(ctx context.Context, s *state.State, req api.PlanRequest, u *change) error {
	p := &u.plan
	if kind := cmp.Or(req.Kind, state.KindDeploy); kind == state.KindDeploy || kind == state.KindRollback {
		if err := n.checkUseOfForeignResources(ctx, s, u); err != nil {
			return err
		}
	}
	if err := n.checkHostPaths(ctx, s, req, p); err != nil {
		return err
	}
	return n.checkNoVolumeDataAbandoned(ctx, s, req, p)
}

// checkNoVolumeDataAbandoned refuses a plan that would leave a volume's data behind, or with AbandonVolumes only warns. Automatic rollbacks and
// adaptations skip this check, because no user could confirm.
func (n *deploys) checkNoVolumeDataAbandoned(ctx context.Context, s *state.State, req api.PlanRequest, p *plan.Plan) error {
	changes := p.ImageChanges(s)
	if len(changes) == 0 {
		return nil
	}
	shared := p.SharedMounts(s)
	for _, c := range changes {
		was, oldErr := n.volumesOf(ctx, c.Old.Spec)
		now, err := n.volumesOf(ctx, c.New.Spec)
		if err = cmp.Or(err, oldErr); err != nil { // only warn, because an image that is lost must not block its own replacement
			p.Warnings = append(p.Warnings, fmt.Sprintf("it is not known whether %s keeps its volumes: %v", c.New.Service, err))
			continue
		}
		if c.New.Replicates && !c.Old.Replicates {
			was, now = volumesToCompareForReplicas(was, now)
		}
		change := volumes.Change{System: p.System, Service: c.New.Service, Old: was, New: now, Others: []state.Bind{},
			OldCovers: volumes.Covers(c.Old.Spec.Launch), NewCovers: volumes.Covers(c.New.Spec.Launch)}
		if same := slices.Equal(was, now) && slices.Equal(change.OldCovers, change.NewCovers); same || len(was) == 0 {
			continue
		}
		for service, binds := range shared {
			if service != change.Service {
				change.Others = append(change.Others, binds...)
			}
		}
		for _, o := range n.fetchOrphanedVolumes(ctx, s, c.Node, change) {
			problem, wayOut := o.Describe(c.New.Service)
			if req.Kind == state.KindRollback {
				wayOut = "deploy the earlier model instead, and " + wayOut
			}
			if !req.AbandonVolumes {
				return &api.Error{Code: api.CodeConflict, Message: problem,
					Hint: "To keep the volumes, " + wayOut + ". To continue without them, add --abandon-volumes, which deletes nothing."}
			}
			if !slices.Contains(p.Warnings, problem) {
				p.Warnings = append(p.Warnings, problem)
			}
		}
	}
	return nil
}

// recheckPlanAtDeploy repeats checkPlan for a deploy request. The plan's digest proves nothing here: the plan may have been made with AbandonVolumes,
// or while a volume was empty. The leader does not check, since it may lack the packages.
func (n *deploys) recheckPlanAtDeploy(ctx context.Context, req api.DeployRequest, schemas map[string]state.Schema) error {
	system, kind := systemOf(req.System), cmp.Or(req.Kind, state.KindDeploy)
	mayLoseData, limited := !req.AbandonVolumes && plan.HadImages(n.fsm.State(), system), !access.IsAdmin(ctx, n.fsm.State())
	if kind != state.KindDeploy && kind != state.KindRollback || !mayLoseData && !limited {
		return nil
	}
	reading, cancel := context.WithTimeout(ctx, n.fsm.CommitTimeout(20*time.Second))
	defer cancel()
	s, err := n.fsm.Read(reading)
	if err == nil && req.Base > s.Systems.At(system).Generation { // refuse now: that generation could become the newest before the leader checks the request
		return &api.Error{Code: api.CodeStale, Message: fmt.Sprintf("system %q has no generation %d", system, req.Base), Hint: "Plan again."}
	}
	if err != nil || s.Systems.At(system).Generation != req.Base { // the plan is stale, or already deployed; the leader reports which
		return err
	}
	u, err := planWithSecrets(s, req, schemas)
	if err != nil {
		return err
	}
	return n.checkPlan(ctx, s, req.PlanRequest, &u)
}

func (n *deploys) volumesOf(ctx context.Context, spec state.Spec) ([]state.Bind, error) {
	ctx, cancel := context.WithTimeout(ctx, deployedPackageTimeout+n.fsm.Slack())
	defer cancel()
	files, err := n.content.Files(ctx, spec.Package)
	if err != nil {
		return nil, err
	}
	f, err := files.Open(image.ConfigFile)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, image.MaxConfig+1))
	if err != nil {
		return nil, err
	}
	c, err := image.Parse(raw)
	return volumes.Of(spec.Launch, c.Volumes), err
}

// fetchOrphanedVolumes asks the data's node which volumes a change would leave behind. Without an answer, every volume is assumed to have data.
func (n *deploys) fetchOrphanedVolumes(ctx context.Context, s *state.State, node string, c volumes.Change) []volumes.Orphan {
	if node == n.id.ID {
		return n.localOrphanedVolumes(c)
	}
	if holder, ok := s.Nodes.Get(node); ok && !holder.Down {
		ctx, cancel := context.WithTimeout(ctx, queryTimeout(n.fsm, deployedPackageTimeout))
		defer cancel()
		if found, err := rpc.Ask(ctx, callOrphans, n.nodes.Peers, node, c); err == nil {
			return found
		}
	}
	return c.Orphans(c.Assumed())
}

func (n *deploys) localOrphanedVolumes(c volumes.Change) []volumes.Orphan {
	s := n.fsm.State()
	mirrored := map[string]bool{}
	for _, component := range s.Carried(state.MirrorKey(c.System)) {
		_, service, _ := state.SplitCustodyKey(component)
		mirrored[service] = true
	}
	for _, binds := range [][]state.Bind{c.Old, c.New, c.Others} { // mark the volumes whose files are currently on the mirror
		for i := range binds {
			binds[i].Mirrored = mirrored[binds[i].Shared]
		}
	}
	dir := types.StatePath(c.System, c.Service)
	if mirrored[c.Service] {
		dir = types.MirroredStatePath(c.System, c.Service)
	}
	return c.Orphans(volumes.StateDir(filepath.Join(n.dir, dir)))
}

func (n *deploys) handleOrphanedVolumes(_ context.Context, c volumes.Change) ([]volumes.Orphan, error) {
	return n.localOrphanedVolumes(c), nil
}

// volumesToCompareForReplicas returns the volumes to compare if an image gets replicas. Only a shared volume is converted, and the scripts that
// initialise a new database do not count as data.
func volumesToCompareForReplicas(was, now []state.Bind) (_, _ []state.Bind) {
	return slices.DeleteFunc(was, func(b state.Bind) bool { return database.HasInitScripts(b.At) }), slices.DeleteFunc(now, func(b state.Bind) bool { return b.Shared == "" })
}
