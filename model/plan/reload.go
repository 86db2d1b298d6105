package plan

import (
	"maps"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A running database server keeps its instance key, and is not restarted, if it can reload all changed settings. So the key may reflect older
// settings.

// keyOfReloadableInstance returns the key of an existing instance that can become r by reloading its settings, or "" if there is none.
func (c *composer) keyOfReloadableInstance(r state.InstanceSpec) (key string) {
	if !r.Replicates {
		return ""
	}
	for _, old := range c.existing[serviceOn{r.Service, r.Node}] {
		runs := old.Phase == state.Active && old.Halted == "" // a stopped server gets a new instance instead, whose preparation checks the settings
		if (runs || maps.Equal(old.Spec.Settings, r.Spec.Settings)) && idWithoutReloadableSettings(old.InstanceSpec) == idWithoutReloadableSettings(r) {
			if key = old.Key; !old.Obsolete {
				break
			}
		}
	}
	return key
}

// idWithoutReloadableSettings is like instanceID, but ignores the settings that a server can reload without a restart.
func idWithoutReloadableSettings(r state.InstanceSpec) string {
	r.Spec.Settings = types.NeedRestart(r.Spec.Settings)
	return instanceID(r)
}

// mayHaveReloadedSettings reports whether r may have reloaded its settings, so that its key no longer matches them.
func mayHaveReloadedSettings(r state.InstanceSpec) bool {
	return r.Replicates && r.Key != state.InstanceKey(r.Node, instanceID(r))
}
