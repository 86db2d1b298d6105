package change

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// checkNoVolumeDataAbandoned refuses a plan that would leave a volume's data behind, or with AbandonVolumes only warns. An automatic rollback
// keeps such mounts instead: see plan.ComposeAutomaticRollback.
func (n *Deployer) checkNoVolumeDataAbandoned(ctx context.Context, s *state.State, req api.PlanRequest, p *diff.Plan) error {
	changes := plan.ImageChanges(p, s)
	if len(changes) == 0 {
		return nil
	}
	shared := plan.SharedMounts(p, s)
	for _, c := range changes {
		was, now := n.volumesBeforeAndAfter(ctx, s, p, c)
		if c.New.Replicates && !c.Old.Replicates {
			was, now = volumesToCompareForReplicas(was, now)
		}
		change := volumes.Change{System: p.System, Service: c.New.Service, Old: was, New: now, Others: []state.Bind{},
			OldCovers: volumes.Covers(c.Old.Spec.Launch), NewCovers: volumes.Covers(c.New.Spec.Launch), Obstacle: obstacleToAnonymousVolumes(s, p, c)}
		if same := slices.Equal(was, now) && slices.Equal(change.OldCovers, change.NewCovers); same || len(was) == 0 {
			continue
		}
		for service, binds := range shared {
			if service != change.Service {
				change.Others = append(change.Others, binds...)
			}
		}
		for _, o := range n.fetchOrphanedVolumes(ctx, s, c.Node, change) {
			problem, wayOut := o.Describe(c.New.Service, query.RunsComposeProject(s, p.System))
			if req.Kind == state.KindRollback {
				wayOut = "deploy the earlier files instead, and " + wayOut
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

// obstacleToAnonymousVolumes returns why a node could not move the files of a service's anonymous volumes to or from their volume services.
func obstacleToAnonymousVolumes(s *state.State, p *diff.Plan, c plan.ImageChange) volumes.Obstacle {
	staysOnNode := func(r state.InstanceSpec) bool { return r.Service == c.New.Service && r.Node == c.Node }
	isRunningReplica := func(r state.Instance) bool { return r.PerNode && r.Phase.Alive() }
	isOnMirror := func(r state.InstanceSpec) bool {
		return r.OnMirror() || slices.ContainsFunc(r.Spec.Launch.Binds.List(), func(b state.Bind) bool { return b.Mirrored && volumes.IsAnonymousName(b.Shared) })
	}
	switch was, will := isOnMirror(c.Old), isOnMirror(c.New); {
	case !slices.ContainsFunc(p.Added, staysOnNode):
		return volumes.OtherNode
	case was && !will, !was && c.New.OnMirror(): // a service's own data reaches a mirror only through a snapshot
		return volumes.OtherDisk
	case !was && will && slices.ContainsFunc(s.ServiceInstances(p.System, c.Old.Service), isRunningReplica):
		return volumes.WhileInUse
	}
	return ""
}

// volumesBeforeAndAfter returns the volumes of both instances. An image that is lost must not block its own replacement, so it is assumed to have
// declared the same volumes as the new one.
func (n *Deployer) volumesBeforeAndAfter(ctx context.Context, s *state.State, p *diff.Plan, c plan.ImageChange) (was, now []state.Bind) {
	next, err := n.volumesOfImage(ctx, c.New.Spec)
	old, oldErr := n.volumesOfImage(ctx, c.Old.Spec)
	if oldErr != nil {
		old = next
	}
	hasOwnData := s.Custody.Has(c.Old.CustodyKey()) || len(s.ServiceInstances(p.System, c.Old.Service)) > 0
	if err != nil || oldErr != nil && hasOwnData {
		p.Warnings = append(p.Warnings, fmt.Sprintf("it is not known whether %s keeps its volumes: %v", c.New.Service, cmp.Or(err, oldErr)))
	}
	if err != nil {
		return nil, nil
	}
	was, now = volumes.Of(c.Old.Spec.Launch, old), volumes.Of(c.New.Spec.Launch, next)
	for _, all := range [][]state.Bind{was, now} {
		for i := range all {
			all[i].Revision = "" // an edit of the project's files changes no mount
		}
	}
	return was, now
}

// volumesOfImage returns the paths that an image declares as volumes.
func (n *Deployer) volumesOfImage(ctx context.Context, spec state.Spec) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, DeployedPackageTimeout+n.Cluster.Raft.Slack())
	defer cancel()
	files, err := n.Content.Files(ctx, spec.Package)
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
	return c.Volumes, err
}

// fetchOrphanedVolumes asks the data's node which volumes a change would leave behind. Without an answer, every volume is assumed to have data.
func (n *Deployer) fetchOrphanedVolumes(ctx context.Context, s *state.State, node string, c volumes.Change) []volumes.Orphan {
	if node == n.Cluster.Self {
		return n.localOrphanedVolumes(ctx, c)
	}
	if holder, ok := s.Nodes.Get(node); ok && !holder.Down {
		ctx, cancel := context.WithTimeout(ctx, n.Cluster.QueryTimeout(DeployedPackageTimeout))
		defer cancel()
		if found, err := rpc.Ask(ctx, callOrphans, n.Cluster.Peers, node, c); err == nil {
			return found
		}
	}
	return slices.DeleteFunc(c.Orphans(c.Assumed()), func(o volumes.Orphan) bool {
		return s.IsUnchangedMount(state.CustodyKey(c.System, o.Volume.Shared, types.Volume))
	})
}

func (n *Deployer) localOrphanedVolumes(ctx context.Context, c volumes.Change) []volumes.Orphan {
	s := n.Cluster.Raft.State()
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
	return slices.DeleteFunc(c.Orphans(volumes.StateDir(filepath.Join(n.Dir, dir))), func(o volumes.Orphan) bool {
		if !s.IsUnchangedMount(state.CustodyKey(c.System, o.Volume.Shared, types.Volume)) {
			return false
		}
		now, err := n.Agent.InspectMount(ctx, api.MountRequest{System: c.System, Service: o.Volume.Shared, Check: true}) // State may lag behind the files
		return err == nil && !now.Changed
	})
}

func (n *Deployer) handleOrphanedVolumes(ctx context.Context, c volumes.Change) ([]volumes.Orphan, error) {
	return n.localOrphanedVolumes(ctx, c), nil
}

// volumesToCompareForReplicas returns the volumes to compare if an image gets replicas. Only a shared volume is converted, and the scripts that
// initialise a new database do not count as data.
func volumesToCompareForReplicas(was, now []state.Bind) (_, _ []state.Bind) {
	return slices.DeleteFunc(was, func(b state.Bind) bool { return database.HasInitScripts(b.At) }), slices.DeleteFunc(now, func(b state.Bind) bool { return b.Shared == "" })
}
