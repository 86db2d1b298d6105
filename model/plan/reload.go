package plan

import (
	"fmt"
	"maps"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A server that runs keeps its key if it can reload all that changes. Keys are computed as ever, so a key tells only the settings
// that its instance began with.

// reloadingKey returns the key of an instance in State that can become r without a restart; "" if there is none.
func (c *composer) reloadingKey(r state.InstanceSpec) (key string) {
	if !r.Replicates || c.in.State.Version < state.ReloadVersion {
		return ""
	}
	for _, old := range c.existing[serviceOn{r.Service, r.Node}] {
		runs := old.Phase == state.Active && old.Halted == "" // else the preparation of a new instance checks the settings
		if (runs || maps.Equal(old.Spec.Settings, r.Spec.Settings)) && restartID(old.InstanceSpec) == restartID(r) {
			if key = old.Key; !old.Obsolete {
				break
			}
		}
	}
	return key
}

// restartID is instanceID without what a server can reload.
func restartID(r state.InstanceSpec) string {
	r.Spec.Settings = types.NeedRestart(r.Spec.Settings)
	return instanceID(r)
}

// wasReloaded reports whether the key of r may stand for other settings than r has.
func wasReloaded(r state.InstanceSpec) bool {
	return r.Replicates && r.Key != state.InstanceKey(r.Node, instanceID(r))
}

// reload records the new settings of an instance that stays.
func (p *Plan) reload(old, r state.InstanceSpec) {
	if c := reloadChange(old, r); len(c.Reasons) > 0 {
		p.Reloads = append(p.Reloads, state.Reload{Instance: r.Key, Settings: r.Spec.Settings})
		p.Changes = append(p.Changes, c)
	}
}

func reloadChange(old, r state.InstanceSpec) Change {
	c := Change{Action: ActChange, Service: r.Service, Node: r.Node}
	for _, name := range changedKeys(old.Spec.Settings, r.Spec.Settings) {
		c.Reasons = append(c.Reasons, fmt.Sprintf("setting %s is reloaded, without a restart", name))
	}
	return c
}

// describeSetting says that a setting differs between an instance and its successor, and whether that alone restarts a server.
func describeSetting(old, r state.InstanceSpec, name string) string {
	_, was := types.NeedRestart(old.Spec.Settings)[name]
	_, is := types.NeedRestart(r.Spec.Settings)[name]
	if r.Replicates && (was || is) {
		return fmt.Sprintf("setting %s changed, which needs a restart", name)
	}
	return fmt.Sprintf("setting %s changed", name)
}
