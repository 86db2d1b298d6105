package inventory

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Provenance says where an attribute of a node comes from.
type Provenance string

// Sources of a node attribute's value, from the lowest precedence to the highest.
const (
	FromNode      Provenance = "announced"
	FromGenerator Provenance = "generator"
	FromModel     Provenance = "model"
)

// Value is the value of a node attribute, or of a setting of a node's database server (container), together with its source.
type Value struct {
	Text string
	From Provenance
}

// NodeInfo has a node's name and attributes, and the settings of its database servers (containers).
type NodeInfo struct {
	ID, Name   string
	Role       string
	Attributes map[string]Value
	Containers map[string]map[string]Value // the settings of each database server, by its name in the model
}

// Infrastructure returns the attributes and server settings of each node, in name order. The model m, which may be nil, overrides what the nodes
// report.
func Infrastructure(s *state.State, m *config.Model) []NodeInfo {
	var out []NodeInfo
	for _, n := range s.Nodes.All() {
		out = append(out, NewNodeInfo(m, n))
	}
	slices.SortFunc(out, func(a, b NodeInfo) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// NewNodeInfo merges the attributes that a node reports with those that a model declares for it.
func NewNodeInfo(m *config.Model, n state.Node) NodeInfo {
	info := NodeInfo{ID: n.ID, Name: n.Name, Role: n.Role(), Attributes: make(map[string]Value, len(n.Attributes)), Containers: map[string]map[string]Value{}}
	for k, v := range n.Attributes {
		info.Attributes[k] = Value{v, FromNode}
	}
	delete(info.Attributes, state.AttrNetwork)
	delete(info.Attributes, state.AttrDiskOutlook)
	delete(info.Attributes, state.AttrRuntime)
	delete(info.Attributes, AttrNoMirror)
	delete(info.Attributes, types.AttrPostgreSQL)
	if m != nil {
		info.mergeNodeDecl(m.Inventory[n.Name], FromGenerator)
		if i, found := slices.BinarySearchFunc(m.Nodes, n.Name, func(d *config.NodeDecl, name string) int { return strings.Compare(d.Name, name) }); found {
			info.mergeNodeDecl(m.Nodes[i], FromModel)
		}
	}
	return info
}

func (info NodeInfo) mergeNodeDecl(d *config.NodeDecl, from Provenance) {
	if d == nil {
		return
	}
	for k, v := range d.Properties {
		info.Attributes[k] = Value{v, from}
	}
	for c, settings := range d.Containers {
		if info.Containers[c] == nil {
			info.Containers[c] = map[string]Value{}
		}
		for k, v := range settings {
			info.Containers[c][k] = Value{v, from}
		}
	}
}

// PlainValues returns the texts of attribute values, without the record of where each came from.
func PlainValues(m map[string]Value) map[string]string {
	out := make(map[string]string, len(m))
	for k, v := range m {
		out[k] = v.Text
	}
	return out
}
