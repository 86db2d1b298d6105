package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// mustBindOwnPorts reports whether r's program goes on binding its ports itself, as it was deployed when its node's keeper (process supervisor) could
// not hold them. An automatic adaptation keeps it that way, to avoid a restart.
func (c *composer) mustBindOwnPorts(r state.InstanceSpec) bool {
	return c.in.Adapt && c.in.Prefer == nil && slices.ContainsFunc(c.existing[serviceOn{r.Service, r.Node}], func(old *state.Instance) bool {
		return !old.Obsolete && !old.Spec.Floating && instanceID(old.InstanceSpec) == instanceID(r)
	})
}

// needsUpToDateKeeper reports whether a service uses a feature that an old keeper (process supervisor) would ignore or reject.
func needsUpToDateKeeper(s *config.Service) bool {
	if s.Run == nil {
		return false
	}
	l := s.Run.Launch
	l.Templates, l.Path = "", "" // the agent handles templates and the path, not the keeper (process supervisor)
	if l.Tmp == state.TmpShared {
		l.Tmp = ""
	}
	return l != state.Launch{} || s.PerNode != 0 && len(s.Ports) > 0 || s.OnDemand != nil && (len(s.Ports) > 0 || s.OnDemand.MaxMemory > 0)
}
