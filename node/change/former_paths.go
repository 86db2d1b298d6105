package change

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// checkHostPathsBecomingVolumes refuses a plan in which a volume takes the place of a host path, but has older data than that path.
func checkHostPathsBecomingVolumes(s *state.State, req api.PlanRequest, p *diff.Plan) error {
	for _, c := range plan.ImageChanges(p, s) {
		for _, m := range rights.Mounts(c.Old.Spec.Launch) {
			binds := c.New.Spec.Launch.Binds.List()
			i := slices.IndexFunc(binds, func(b state.Bind) bool { return b.At == m.At && volumes.IsFormerHostPath(b.Shared) })
			if i < 0 || m.ReadOnly || req.AbandonVolumes {
				continue
			}
			snapshot, standing := req.Imports[binds[i].Shared], timelines.VolumeStandings(s, p.System)[binds[i].Shared]
			switch {
			case snapshot == "" && (req.Kind == state.KindRollback || standing != timelines.VolumeNew):
				return &api.Error{Code: api.CodeConflict,
					Message: fmt.Sprintf("%s has its data in the host path %s on %s, and would get a volume without that data", c.New.Service, m.From, s.NodeName(c.Old.Node)),
					Hint:    "To import the files, deploy the whole Compose file with volumes_below. To continue without them, add --abandon-volumes, which deletes nothing."}
			case snapshot != "" && snapshot != timelines.ComingImport && slices.Contains(plan.WritersOfHostPath(s, p.System, m.From), c.Old.Service):
				return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s is not stopped, so %s may have changed since it was copied", c.New.Service, m.From),
					Hint: "Run the command again."}
			}
		}
	}
	return nil
}
