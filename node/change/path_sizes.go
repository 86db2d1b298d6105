package change

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// measuringTime is how long a plan lets a node count the files in its host paths.
const measuringTime = 5 * time.Second

var callPathSizes = rpc.Call[[]string, map[string]hostpath.Size]{Pattern: "POST /path-sizes", From: rpc.Managers, Idempotent: true, Timeout: 2 * measuringTime}

// describeNewHostPaths states the size of each host path that the plan adds to snapshots and backups.
func (n *Deployer) describeNewHostPaths(ctx context.Context, s *state.State, p *diff.Plan, isCompose bool) {
	added := slices.DeleteFunc(slices.Clone(p.Added), func(r state.InstanceSpec) bool {
		return r.Spec.HostPath == "" || !r.Managed || s.Policy(r.System, r.Service).Managed && s.Custody.At(r.CustodyKey()).Node == r.Node
	})
	slices.SortFunc(added, func(a, b state.InstanceSpec) int { return strings.Compare(a.Spec.HostPath, b.Spec.HostPath) })
	var places []pathOnNode
	for _, r := range added {
		places = append(places, pathOnNode{r.Spec.HostPath, r.Node})
	}
	sizes := n.measureOnNodes(ctx, s, places)
	for i, r := range added {
		policy := policyAfter(s, p, r.Service)
		size, isKnown := sizes[places[i]]
		text := fmt.Sprintf("%s on %s (%s)", r.Spec.HostPath, s.NodeName(r.Node), describeSize(size, isKnown))
		switch {
		case policy.NotOffsite:
			p.Notes = append(p.Notes, text+" is part of snapshots, but not of backups")
		case size.Bytes > snapshots.MaxUnaskedHostPath && !policy.AnySize:
			p.Warnings = append(p.Warnings, fmt.Sprintf("%s has more than 100 GB, so backups fail until you choose: %s", text, snapshots.HowToChoose(r.Spec.HostPath, isCompose)))
		default:
			p.Notes = append(p.Notes, text+" is part of snapshots and backups")
		}
	}
}

func policyAfter(s *state.State, p *diff.Plan, service string) state.StatePolicy {
	if policy, isChanged := p.Policies[service]; isChanged {
		return policy
	}
	return s.Policy(p.System, service)
}

type pathOnNode struct{ path, node string }

// measureOnNodes returns the sizes of host paths. It omits those whose node does not answer, or does not let services mount them.
func (n *Deployer) measureOnNodes(ctx context.Context, s *state.State, places []pathOnNode) map[pathOnNode]hostpath.Size {
	asked := map[string][]string{}
	for _, at := range places {
		if node, member := s.Nodes.Get(at.node); member && !node.Down && rights.Announced(node.Attributes).Refusal(rights.Asked{Mounts: []rights.Mount{{From: at.path}}}) == "" {
			asked[at.node] = append(asked[at.node], at.path)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, callPathSizes.Timeout)
	defer cancel()
	sizes := map[pathOnNode]hostpath.Size{}
	for _, a := range rpc.Each(state.SortedKeys(asked), func(id string) (map[string]hostpath.Size, error) {
		return rpc.On(ctx, callPathSizes, n.Cluster.All, id, asked[id], measureHostPaths)
	}) {
		for path, size := range a.Value {
			sizes[pathOnNode{path, a.Node}] = size
		}
	}
	return sizes
}

// CheckRecoveryInto returns why a recovery may not go on with a host path of a node, and warns of what it would do there. The node checks again when
// it fills the path.
func (n *Deployer) CheckRecoveryInto(ctx context.Context, s *state.State, r state.InstanceSpec, snap state.Snapshot, choice state.FilesChoice) (warnings []string, _ error) {
	path, node := r.Spec.HostPath, s.NodeName(r.Node)
	at := pathOnNode{path, r.Node}
	size, isKnown := n.measureOnNodes(ctx, s, []pathOnNode{at})[at]
	if size.HasContent || size.Partial {
		if err := snapshots.CheckRecoveryOverFiles(path, node, choice, size.IsShared || s.PolicyOf(r.CustodyKey()).SharedPath); err != nil {
			return nil, err
		}
		what := fmt.Sprintf("%s on %s already has files (%s)", path, node, describeSize(size, isKnown))
		if choice == state.FilesKeep {
			return []string{what + ": they stay, and its snapshot is not restored"}, nil
		}
		if err := reconcile.CheckHostPathRestore(s, r); err != nil {
			return nil, err
		}
		warnings = append(warnings, what+": they are saved as a stray snapshot, and replaced with those of the backup")
	}
	for point := range strings.SplitSeq(snap.MountPoints, "\n") {
		if isKnown && point != "" && !slices.Contains(size.MountPoints, point) {
			warnings = append(warnings, fmt.Sprintf("%s had a disk mounted at %s, and %s has none there: mount one first, or the files go to the disk below", path, point, node))
		}
	}
	return warnings, nil
}

// checkRecoveredHostPaths applies CheckRecoveryInto to the host paths that were not deployed at their recovery, and that a plan fills now.
func (n *Deployer) checkRecoveredHostPaths(ctx context.Context, s *state.State, p *diff.Plan) error {
	for _, r := range p.Added {
		held := s.Custody.At(r.CustodyKey())
		if !held.TakingOver() || held.Attempt.Files == "" || r.Spec.Timeline != held.Timeline {
			continue
		}
		snap, _ := s.SnapshotByID(r.CustodyKey(), held.Snapshot)
		warnings, err := n.CheckRecoveryInto(ctx, s, r, snap, held.Attempt.Files)
		if err != nil {
			return &api.Error{Code: api.CodeConflict, Message: err.Error(), Hint: "The path's data comes from a backup, and has not been restored yet. Choose, and then deploy again."}
		}
		p.Warnings = append(p.Warnings, warnings...)
	}
	return nil
}

func describeSize(size hostpath.Size, isKnown bool) string {
	text := fmt.Sprintf("%s in %s", units.Bytes(size.Bytes), words.Count(int(size.Files), "file"))
	switch {
	case !isKnown:
		return "size unknown"
	case size.Partial:
		return "at least " + text
	}
	return text
}

// measureHostPaths measures paths of this node. A missing path has no files. It returns when ctx ends, even if a network file system hangs.
func measureHostPaths(ctx context.Context, paths []string) (map[string]hostpath.Size, error) {
	counting, cancel := context.WithTimeout(ctx, measuringTime)
	defer cancel()
	type answer struct {
		path string
		size hostpath.Size
	}
	answers, sizes := make(chan answer, len(paths)), map[string]hostpath.Size{}
	for _, path := range paths {
		go func() {
			size, _ := hostpath.Measure(counting, path, math.MaxInt64)
			size.MountPoints, size.IsShared = hostpath.MountPoints(path), hostpath.IsShared(path)
			answers <- answer{path, size}
		}()
	}
	for range paths {
		select {
		case a := <-answers:
			sizes[a.path] = a.size
		case <-ctx.Done():
			return sizes, nil
		}
	}
	return sizes, nil
}
