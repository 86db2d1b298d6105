package query

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// NodeAnnounces reports whether a node's attribute, a comma-separated list, contains a value.
func NodeAnnounces(n state.Node, attribute, value string) bool {
	return slices.Contains(strings.Split(n.Attributes[attribute], ","), value)
}

// AttributeDistance returns 0 if two nodes have the same value of an attribute, and 1 otherwise.
func AttributeDistance(a, b state.Node, attribute string) int {
	if a.Attributes[attribute] == b.Attributes[attribute] {
		return 0
	}
	return 1
}
