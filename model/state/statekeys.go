package state

import (
	"maps"
	"slices"
)

// StateKeys encrypt the snapshots of one component. The last key encrypts new snapshots; the others decrypt older ones.
type StateKeys struct {
	Keys []StateKey `cbor:"1,keyasint"`
	// Exposed says that a removed node knows the last key, so that the next snapshot needs a new one. Since thirdRelease.
	Exposed bool `cbor:"2,keyasint,omitempty" json:",omitempty"`
}

// ReadBy reports whether a node was given one of the keys.
func (k StateKeys) ReadBy(node string) bool {
	return slices.ContainsFunc(k.Keys, func(k StateKey) bool { return k.Readers[node] != nil })
}

// StateKey is one key of StateKeys.
type StateKey struct {
	Number   uint64            `cbor:"1,keyasint"` // 1 first
	Managers []byte            `cbor:"2,keyasint"` // the key, encrypted for managers
	Readers  map[string][]byte `cbor:"3,keyasint"` // the key, sealed to nodes, by their ids
}

// KeepStateKey adds a key for the snapshots of a component, or adds readers to an existing key.
type KeepStateKey struct {
	Component string   `cbor:"1,keyasint"` // as in State.Custody
	Key       StateKey `cbor:"2,keyasint"`
}

func (KeepStateKey) command() {}

func (t *tx) keepStateKey(c KeepStateKey) Result {
	keys := slices.Clone(t.s.Keys.At(c.Component).Keys)
	newest, exposed := uint64(len(keys)), t.s.Keys.At(c.Component).Exposed
	switch {
	case t.s.Version < secondRelease:
		return refuse(ErrInvalid, "every node must be upgraded first")
	case c.Key.Number == newest+1 && len(keys) < stateKeysLimit(t.s):
		keys, exposed = append(keys, c.Key), false
	case c.Key.Number == 0 || c.Key.Number > newest:
		return refuse(ErrStale, "the snapshots of %s have %d keys", c.Component, newest)
	default:
		key := &keys[c.Key.Number-1]
		readers := maps.Clone(key.Readers)
		if readers == nil {
			readers = map[string][]byte{}
		}
		maps.Copy(readers, c.Key.Readers)
		key.Readers = readers
	}
	t.s.Keys = t.s.Keys.Set(c.Component, StateKeys{Keys: keys, Exposed: exposed})
	return Result{}
}

func stateKeysLimit(s *State) int {
	if s.Version < thirdRelease {
		return MaxStateKeys
	}
	return maxRotatedStateKeys
}

// exposeStateKeys marks the keys in use that a removed node knows. A manager could read them all.
func exposeStateKeys(s *State, n Node) {
	if s.Version < thirdRelease {
		return
	}
	for component, have := range s.Keys.All() {
		if count := len(have.Keys); count > 0 && count < maxRotatedStateKeys && (n.Server || have.Keys[count-1].Readers[n.ID] != nil) {
			have.Exposed = true
			s.Keys = s.Keys.Set(component, have)
		}
	}
}

// forgetStateReader takes the keys of a removed node away.
func forgetStateReader(s *State, node string) {
	for component, have := range s.Keys.All() {
		keys, changed := slices.Clone(have.Keys), false
		for i, k := range keys {
			if k.Readers[node] != nil {
				keys[i].Readers, changed = maps.Clone(k.Readers), true
				delete(keys[i].Readers, node)
			}
		}
		if changed {
			s.Keys = s.Keys.Set(component, StateKeys{Keys: keys, Exposed: have.Exposed})
		}
	}
}
