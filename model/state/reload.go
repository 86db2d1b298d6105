package state

import (
	"maps"
	"slices"
)

// A generation can change an instance's settings without changing its key. The spec has the new settings at once, so any start uses them. The
// deployment does not proceed or finish until the node reports that the running program has reloaded them.

// Reload has the settings of one instance: the new settings in a Part, or the replaced settings in a Generation.
type Reload struct {
	Instance string            `cbor:"1,keyasint"`
	Settings map[string]string `cbor:"2,keyasint,omitempty"`
}

// Reloading marks an instance whose running program may not have loaded its new settings yet.
type Reloading struct {
	Generation uint64 `cbor:"1,keyasint"` // the generation that changed the settings
	// Accepted has the last settings that the program loaded successfully.
	Accepted map[string]string `cbor:"2,keyasint,omitempty" json:",omitempty"`
	// Refusal says why the program rejected the new settings. It is empty until the node reports a result.
	Refusal string `cbor:"3,keyasint,omitempty" json:",omitempty"`
}

// AwaitsReload reports whether an instance that keeps running has yet to load its new settings.
func (r Instance) AwaitsReload() bool {
	return r.Reloading != nil && r.Phase == Active && !r.Obsolete && r.Halted == ""
}

// RefusesReload reports whether the instance has rejected its new settings. That fails the deployment, although the instance keeps serving.
func (r Instance) RefusesReload() bool { return r.AwaitsReload() && r.Reloading.Refusal != "" }

// Failure returns why an instance has failed, or has rejected its new settings.
func (r Instance) Failure() (why string, failed bool) {
	if r.RefusesReload() {
		return r.Reloading.Refusal, true
	}
	return r.Reason, r.Phase == Failed
}

// applyNewSettings stores the changed settings in a Part. It runs before instances are added, because a key may return with other settings.
func (t *tx) applyNewSettings(part Part, g *Generation) {
	if t.s.Version < fourthRelease {
		return
	}
	all := slices.Clone(part.Reloads)
	for _, spec := range part.Added {
		all = append(all, Reload{spec.Key, spec.Spec.Settings})
	}
	for _, to := range all {
		spec, known := t.s.Specs.Get(to.Instance)
		was := spec.Spec.Settings
		if !known || maps.Equal(was, to.Settings) {
			continue
		}
		g.Reloaded = append(g.Reloaded, Reload{to.Instance, was})
		spec.Spec.Settings = to.Settings
		t.s.Specs = t.s.Specs.Set(to.Instance, spec)
		if r, ok := t.s.Instances.Get(to.Instance); ok {
			if r.Reloading != nil {
				was = r.Reloading.Accepted
			}
			r.Spec.Settings, r.Reloading = to.Settings, &Reloading{Generation: g.Number, Accepted: was}
			putInstance(t.s, r)
		}
	}
}

// applyReloadReport records a node's report that an instance has loaded or rejected its new settings.
func (t *tx) applyReloadReport(r Instance, item Report) {
	if item.Reason == "" {
		r.Reloading = nil
		t.setInstance(r)
	} else {
		t.setReloadRefusal(r, cut(item.Reason, MaxOutput))
	}
}

func (t *tx) setReloadRefusal(r Instance, why string) {
	pending := *r.Reloading // copy the struct, because older States share the pointer
	pending.Refusal = why
	r.Reloading = &pending
	t.setInstance(r)
}

// SpecAt returns the spec of an instance with the settings that it had in the given generation, which must still be in the history.
func (s *State) SpecAt(key string, generation uint64) (InstanceSpec, bool) {
	r, known := s.Specs.Get(key)
	for n := generation + 1; r.Replicates && n <= s.Systems.At(r.System).Generation; n++ {
		g, _ := s.Generation(r.System, n)
		if i := slices.IndexFunc(g.Reloaded, func(was Reload) bool { return was.Instance == key }); i >= 0 {
			r.Spec.Settings = g.Reloaded[i].Settings
			break
		}
	}
	return r, known
}
