package state

import (
	"maps"
	"slices"
)

// A generation can give an instance other settings under the same key. Its spec has them at once, so a start uses them. Until its
// node reports that the running program has them too, the generation neither opens nor settles.

// Reload names settings of an instance: in a Part the new ones, in a Generation those that it has replaced.
type Reload struct {
	Instance string            `cbor:"1,keyasint"`
	Settings map[string]string `cbor:"2,keyasint,omitempty"`
}

// Reloading says that the program of an instance may not have the settings of its spec yet.
type Reloading struct {
	Generation uint64 `cbor:"1,keyasint"` // that has changed them
	// Accepted are the last settings that the program has taken.
	Accepted map[string]string `cbor:"2,keyasint,omitempty" json:",omitempty"`
	// Refusal says why it does not take the new ones; "" while its node has not answered.
	Refusal string `cbor:"3,keyasint,omitempty" json:",omitempty"`
}

// AwaitsReload reports whether an instance that is to go on running lacks its settings.
func (r Instance) AwaitsReload() bool {
	return r.Reloading != nil && r.Phase == Active && !r.Obsolete && r.Halted == ""
}

// RefusesReload reports whether it has refused them. That counts as a failure of the deployment, although it serves on.
func (r Instance) RefusesReload() bool { return r.AwaitsReload() && r.Reloading.Refusal != "" }

// Failure returns why an instance has failed, or refuses its settings.
func (r Instance) Failure() (why string, failed bool) {
	if r.RefusesReload() {
		return r.Reloading.Refusal, true
	}
	return r.Reason, r.Phase == Failed
}

// reload applies the settings of a part. It comes before the part's instances are added, because a key may return with other settings.
func (t *tx) reload(part Part, g *Generation) {
	if t.s.Version < ReloadVersion {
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

// reloaded applies a report of Reloaded.
func (t *tx) reloaded(r Instance, item Report) {
	if item.Reason == "" {
		r.Reloading = nil
		t.setInstance(r)
	} else {
		t.setRefusal(r, cut(item.Reason, MaxOutput))
	}
}

func (t *tx) setRefusal(r Instance, why string) {
	pending := *r.Reloading // older States share the pointer
	pending.Refusal = why
	r.Reloading = &pending
	t.setInstance(r)
}

// SpecAt returns the spec of an instance with the settings that it had in a generation which is still kept.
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
