package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// The attributes of a node come from three sources. The node announces some, a generator's inventory adds to them, and
// the model has the last word.

// InventorySuffix ends the names of a Source's inventories, which generators print.
const InventorySuffix = ".inventory.json"

// maxAttributes bounds the attributes of one node in an inventory.
const maxAttributes = 200

// inventoryNode is a node in an inventory. Unknown members are ignored, so that the output of `isonomia infrastructure
// --json` is an inventory, too.
type inventoryNode struct {
	Name       string                    `json:"name"`
	Attributes map[string]any            `json:"attributes"`
	Containers map[string]map[string]any `json:"containers"`
}

// readInventories reads the inventories of a source, by name. If two have the same attribute, the later one wins.
func (p *parser) readInventories() {
	for _, name := range state.SortedKeys(p.src.Files) {
		if !strings.HasSuffix(name, InventorySuffix) {
			continue
		}
		at := hcl.Range{Filename: name, Start: hcl.InitialPos, End: hcl.InitialPos}
		dec := json.NewDecoder(bytes.NewReader(p.src.Files[name]))
		dec.UseNumber()
		var nodes []inventoryNode
		err := dec.Decode(&nodes)
		if err == nil && dec.More() {
			err = fmt.Errorf("there is more text after the end of the JSON value")
		}
		if wrong, ok := errors.AsType[*json.SyntaxError](err); ok {
			at.Start.Line += bytes.Count(p.src.Files[name][:max(wrong.Offset-1, 0)], []byte("\n"))
			at.End = at.Start
		}
		if err != nil {
			p.rep.fail(at, `An inventory must be JSON of the form [{"name": "n1", "attributes": {"zone": "a"}}], as isonomia infrastructure --json prints it.`, "the inventory is not JSON of the expected form: %v", err)
			continue
		}
		if len(nodes) > state.MaxNodes {
			p.rep.fail(at, "Leave the machines that are not members of the cluster out of the inventory.", "the inventory has %d nodes, more than %d", len(nodes), state.MaxNodes)
			continue
		}
		seen := map[string]bool{}
		for _, n := range nodes {
			if seen[n.Name] {
				p.rep.fail(at, "List each node only once in the inventory.", "the inventory has node %q twice", n.Name)
				continue
			}
			seen[n.Name] = true
			p.inventoryNode(n, at)
		}
	}
}

func (p *parser) inventoryNode(n inventoryNode, at hcl.Range) {
	if !checkName(p.rep, "node", located{n.Name, at}) {
		return
	}
	if len(n.Attributes) > maxAttributes || len(n.Containers) > maxAttributes {
		p.rep.fail(at, "Leave attributes that no model uses out of the inventory.", "the inventory has more than %d attributes or containers of node %q", maxAttributes, n.Name)
		return
	}
	d := p.model.Inventory[n.Name]
	if d == nil {
		d = &NodeDecl{Name: n.Name, Properties: map[string]string{}, Containers: map[string]map[string]string{}, Range: at}
		p.model.Inventory[n.Name] = d
	}
	for _, k := range state.SortedKeys(n.Attributes) {
		if k != state.DataAttribute && checkProperty(p.rep, located{k, at}) { // only the node may set this, but an export contains it
			inventoryValue(p.rep, d.Properties, n.Name, k, n.Attributes[k], at)
		}
	}
	for _, c := range state.SortedKeys(n.Containers) {
		if !checkName(p.rep, "container", located{c, at}) {
			continue
		}
		settings := maps.Clone(d.Containers[c])
		if settings == nil {
			settings = map[string]string{}
		}
		d.Containers[c] = settings
		for _, k := range state.SortedKeys(n.Containers[c]) {
			checkSetting(p.rep, c, k, at)
			inventoryValue(p.rep, settings, n.Name, k, n.Containers[c][k], at)
		}
	}
}

func inventoryValue(rep *Reporter, into map[string]string, node, key string, v any, at hcl.Range) {
	switch v := v.(type) {
	case string:
		if strings.Contains(v, "\x00") {
			rep.fail(at, "Remove the zero character (NUL), because it cannot be passed to a program.", "%s of node %q contains a zero character (NUL)", key, node)
			return
		}
		into[key] = v
	case json.Number:
		into[key] = v.String()
	case bool:
		into[key] = fmt.Sprint(v)
	case nil:
	default:
		rep.fail(at, "Write the value as a single string.", "%s of node %q is a list or an object, but must be a string, a number or a boolean", key, node)
	}
}

// checkProperty reports whether a name can be an attribute of a node: expressions read it as node.NAME.
func checkProperty(rep *Reporter, name located) bool {
	if name.text != "name" && hclsyntax.ValidIdentifier(name.text) {
		return true
	}
	rep.fail(name.at, `Use letters, digits, hyphens and underscores. The property "name" is reserved, because every node has it.`, "%q cannot be a property of a node", name.text)
	return false
}
