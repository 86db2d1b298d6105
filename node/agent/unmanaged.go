package agent

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// unmanagedVolumesKind stands for the type of service in what gc reports about anonymous volumes that are in no snapshot.
const unmanagedVolumesKind = "unmanaged"

// unmanagedVolumes deletes the anonymous volumes that containers on several nodes have left on this one. No snapshot has their files, so only
// down --volumes and gc --strays delete them. managed has the stopped data that the modules know, for which their rules apply.
func (g *Garbage) unmanagedVolumes(s *state.State, req api.GCRequest, managed []activate.Instance) (out []api.CollectedState, kept []api.KeptCopy) {
	for _, r := range snapshots.LeftUnmanagedVolumes(s, g.cfg.Node, req.System) {
		dir := g.instances.dir.serviceDataDir(r)
		isDeployed := slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(o state.Instance) bool { return !o.Obsolete })
		if len(req.Services) > 0 && !slices.Contains(req.Services, r.Service) || req.Undeployed && isDeployed {
			continue
		}
		if slices.ContainsFunc(managed, func(in activate.Instance) bool { return in.StateDir == dir }) || !volumes.HasFiles(dir, ".") {
			continue
		}
		c := api.CollectedState{Service: r.Service, Container: unmanagedVolumesKind, Node: g.cfg.Name, Why: "these anonymous volumes are not used any more, and are in no snapshot"}
		isNamed := req.Undeployed || len(req.Services) > 0
		switch {
		case !isNamed && snapshots.AwaitsDeployment(s, r, false):
			kept = append(kept, api.KeptCopy{Service: c.Service, Container: c.Container, Node: c.Node, Why: whySpared(r) + " --strays"})
		case !req.Undeployed && !req.Strays:
			kept = append(kept, api.KeptCopy{Service: c.Service, Container: c.Container, Node: c.Node, Why: c.Why + "; isonomia gc --strays deletes them"})
		case req.Planned.Allows(c):
			out = append(out, deleteUnlessDryRun(req, c, func() error { return g.deleteUnmanagedVolumes(r, volumes.StateDir(dir)) }))
		}
	}
	return out, kept
}

func (g *Garbage) deleteUnmanagedVolumes(r state.InstanceSpec, dir volumes.StateDir) error {
	defer g.deleting.Lock(r.CustodyKey())()
	isIt := func(left state.InstanceSpec) bool { return left.Service == r.Service }
	if !slices.ContainsFunc(snapshots.LeftUnmanagedVolumes(g.cfg.Replica.State(), r.Node, r.System), isIt) {
		return errDataInUse
	}
	return statedir.Remove(string(dir))
}
