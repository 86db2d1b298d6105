package change

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// checkHostPaths refuses a plan whose containers mount host paths that are missing on their node, and warns about paths that they cannot use.
func (n *Deployer) checkHostPaths(ctx context.Context, s *state.State, req api.PlanRequest, p *diff.Plan) error {
	facts := n.askNodesAboutHostPaths(ctx, s, p.Paths)
	for _, use := range p.Paths {
		spec := use.Instance.Spec
		image, _ := n.Content.ImageConfig(ctx, spec.Package) // without the image's configuration, its user is not checked
		switch problem := p.JudgePath(s, use, facts[use.From], cmp.Or(spec.Launch.Container.User, image.RunAs)); {
		case problem.Fatal:
			return &api.Error{Code: api.CodeConflict, Message: problem.Text, Hint: problem.Hint}
		case problem.Abandons && !req.AbandonVolumes:
			return &api.Error{Code: api.CodeConflict, Message: problem.Text, Hint: problem.Hint + " To continue without that data, add --abandon-volumes, which deletes nothing."}
		case problem.Text != "":
			p.Warnings = append(p.Warnings, problem.Text+". "+problem.Hint)
		}
	}
	return nil
}

// askNodesAboutHostPaths returns the facts about host paths, by path and node. A node is asked only about paths that it lets services mount.
func (n *Deployer) askNodesAboutHostPaths(ctx context.Context, s *state.State, uses []diff.PathUse) map[string]map[string]diff.PathFacts {
	ctx, cancel := context.WithTimeout(ctx, n.Cluster.QueryTimeout(DeployedPackageTimeout))
	defer cancel()
	facts, asked := map[string]map[string]diff.PathFacts{}, map[string][]string{}
	for _, use := range uses {
		facts[use.From] = map[string]diff.PathFacts{}
		for _, id := range slices.Concat([]string{use.Instance.Node}, use.Former, use.Choices) {
			node, member := s.Nodes.Get(id)
			if member && !node.Down && rights.Announced(node.Attributes).Refusal(rights.Asked{Mounts: []rights.Mount{use.Mount}}) == "" {
				asked[id] = append(asked[id], use.From)
			}
		}
	}
	var mu sync.Mutex // guards facts
	var asking sync.WaitGroup
	for id, paths := range asked {
		asking.Go(func() {
			found, _ := rpc.On(ctx, callPaths, n.Cluster.All, id, paths, n.inspectLocalHostPaths) // the error is ignored, because plan.JudgePath handles nodes that do not answer
			mu.Lock()
			defer mu.Unlock()
			for _, path := range paths {
				if f, ok := found[path]; ok {
					facts[path][id] = f
				}
			}
		})
	}
	asking.Wait()
	return facts
}

// inspectLocalHostPaths inspects paths on this node. It returns when ctx ends, even if a network file system hangs.
func (n *Deployer) inspectLocalHostPaths(ctx context.Context, paths []string) (map[string]diff.PathFacts, error) {
	done := make(chan map[string]diff.PathFacts, 1)
	go func() {
		found := map[string]diff.PathFacts{}
		for _, path := range paths {
			if f, err := inspectHostPath(path); err == nil {
				found[path] = n.addWhetherPathCreatable(path, f)
			}
		}
		done <- found
	}()
	select {
	case found := <-done:
		return found, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// addWhetherPathCreatable adds to the facts whether this node would create the host path if it is missing.
func (n *Deployer) addWhetherPathCreatable(path string, f diff.PathFacts) diff.PathFacts {
	if !f.Missing {
		return f
	}
	if err := n.Agent.CheckNewPath(path); err != nil {
		f.WhyNotCreatable = err.Error()
	} else {
		f.Creatable = true
	}
	return f
}

// inspectHostPath returns the owner and mode of a host path. It follows the same symlinks as a mount would.
func inspectHostPath(path string) (diff.PathFacts, error) {
	fd, err := hostpath.Open(path)
	switch {
	case err == unix.ELOOP:
		return diff.PathFacts{Link: true}, nil
	case err == unix.ENOENT || err == unix.ENOTDIR:
		return diff.PathFacts{Missing: true}, nil
	case err != nil:
		return diff.PathFacts{}, err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return diff.PathFacts{}, err
	}
	f := diff.PathFacts{UID: int(st.Uid), GID: int(st.Gid), Mode: os.FileMode(st.Mode).Perm(), HasData: st.Size > 0}
	f.Unmapped = hostpath.IsUnmapped(fd)
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		f.Owners, err = ownersOfDirEntries(fd)
		f.Mode, f.HasData = f.Mode|os.ModeDir, len(f.Owners) > 0
	}
	return f, err
}

// ownersOfDirEntries returns the owners of a directory's first entries.
func ownersOfDirEntries(fd int) (owners []int, err error) {
	const sample = 100
	dir, err := os.Open(fmt.Sprint("/proc/self/fd/", fd))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(sample)
	if err == io.EOF {
		return nil, nil
	}
	for _, name := range names {
		var st unix.Stat_t
		if name != "lost+found" && unix.Fstatat(fd, name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && !slices.Contains(owners, int(st.Uid)) {
			owners = append(owners, int(st.Uid))
		}
	}
	return owners, err
}
