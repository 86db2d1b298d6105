package state

import (
	"maps"
	"slices"
)

// SortedKeys returns the keys of m in order, so that a loop over them is deterministic.
func SortedKeys[V any](m map[string]V) []string {
	keys := slices.AppendSeq(slices.Grow([]string(nil), len(m)), maps.Keys(m))
	slices.Sort(keys)
	return keys
}
