package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// needsCurrentKeeper reports whether a service asks for something that an old keeper would ignore or refuse.
func needsCurrentKeeper(s *config.Service) bool {
	if s.Run == nil {
		return false
	}
	l := s.Run.Launch
	l.Templates, l.Path = "", "" // the agent's work
	if l.Tmp == state.TmpShared {
		l.Tmp = ""
	}
	return l != state.Launch{} || s.PerNode != 0 && len(s.Ports) > 0 || s.OnDemand != nil && (len(s.Ports) > 0 || s.OnDemand.MaxMemory > 0)
}

// oldKeeper is the reason that plans give for what a node's keeper cannot do.
func oldKeeper(node string) string {
	return "the node's keeper process is too old (isonomia upgrade-keeper " + node + ")"
}

// bindsItself reports whether r must listen on its addresses itself, because its node's keeper cannot hold them. After
// the keeper is replaced, that is no reason to restart it unasked.
func (c *composer) bindsItself(r state.InstanceSpec) bool {
	if c.in.State.Nodes.At(r.Node).HasOldKeeper() {
		return true
	}
	return c.in.Adapt && c.in.Prefer == nil && slices.ContainsFunc(c.existing[serviceOn{r.Service, r.Node}], func(old *state.Instance) bool {
		return !old.Obsolete && !old.Spec.Floating && instanceID(old.InstanceSpec) == instanceID(r)
	})
}
