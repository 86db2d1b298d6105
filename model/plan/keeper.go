package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// mustBindOwnPorts reports whether r's program goes on binding its ports itself, as it was deployed when its node's keeper (process supervisor) could
// not hold them. An automatic adaptation keeps it that way, to avoid a restart.
func (c *composer) mustBindOwnPorts(r state.InstanceSpec) bool {
	return c.in.Adapt && c.in.Prefer == nil && slices.ContainsFunc(c.existing[serviceOn{r.Service, r.Node}], func(old *state.Instance) bool {
		return !old.Obsolete && !old.Spec.Floating && instanceID(old.InstanceSpec) == instanceID(r)
	})
}
