package query

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// LaterTime returns the later of two times.
func LaterTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// SortedValues returns the values of a map in the order of their keys.
func SortedValues[V any](m map[string]V) []V {
	out := make([]V, 0, len(m))
	for _, k := range state.SortedKeys(m) {
		out = append(out, m[k])
	}
	return out
}

// Intersect returns the elements of a that are also in b, in the order of a.
func Intersect(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(id string) bool { return !slices.Contains(b, id) })
}

// ShortList joins up to five names for a message, and adds how many more there are.
func ShortList(names []string) string { return ListAtMost(names, 5) }

// ListAtMost joins the first names with commas, and counts the rest.
func ListAtMost(names []string, most int) string {
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// ChangedKeys returns the sorted keys whose values differ between two maps, or that only one map has.
func ChangedKeys[V comparable](a, b map[string]V) []string {
	var out []string
	for _, k := range state.SortedKeys(a) {
		if v, ok := b[k]; !ok || v != a[k] {
			out = append(out, k)
		}
	}
	for _, k := range state.SortedKeys(b) {
		if _, ok := a[k]; !ok {
			out = append(out, k)
		}
	}
	slices.Sort(out)
	return out
}

// SameJSON reports whether two values have the same JSON encoding, or are both nil.
func SameJSON[T any](a, b *T) bool {
	if a == nil || b == nil {
		return a == b
	}
	x, _ := json.Marshal(a) // cannot fail: callers pass only JSON-encodable types
	y, _ := json.Marshal(b)
	return string(x) == string(y)
}

// EncodedSize estimates how many bytes a value takes in the Raft log.
func EncodedSize(v any) int {
	b, _ := json.Marshal(v) // an upper bound, because the Raft log uses a more compact encoding
	return len(b)
}
