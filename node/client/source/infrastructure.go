package source

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/hcltext"
)

// Infrastructure returns the nodes as node blocks for a model. dim colours the comments. The data directory is omitted,
// because no model can set it.
func Infrastructure(nodes []api.InventoryNode, dim func(string) string) string {
	var b strings.Builder
	for i, n := range nodes {
		if i > 0 {
			b.WriteByte('\n')
		}
		fmt.Fprintf(&b, "%s\nnode %s {\n  properties = {\n", dim("# "+words.OneLine(n.Address)+", "+words.OneLine(n.Status)), hcltext.Quote(n.Name))
		attributes := maps.Clone(n.Attributes)
		delete(attributes, state.DataAttribute)
		writeValues(&b, "    ", attributes, n.Provenance, "", dim)
		b.WriteString("  }\n")
		for _, name := range slices.Sorted(maps.Keys(n.Containers)) {
			fmt.Fprintf(&b, "  container %s {\n    settings = {\n", hcltext.Quote(name))
			writeValues(&b, "      ", n.Containers[name], n.Provenance, name+".", dim)
			b.WriteString("    }\n  }\n")
		}
		b.WriteString("}\n")
	}
	return b.String()
}

// writeValues writes NAME = "VALUE" # PROVENANCE, in columns.
func writeValues(b *strings.Builder, indent string, values, provenance map[string]string, prefix string, dim func(string) string) {
	names := slices.Sorted(maps.Keys(values))
	nameWidth, valueWidth := 0, 0
	for _, k := range names {
		nameWidth, valueWidth = max(nameWidth, len(k)), max(valueWidth, len(hcltext.Quote(values[k])))
	}
	valueWidth = min(valueWidth, 24)
	for _, k := range names {
		fmt.Fprintf(b, "%s%-*s = %-*s %s\n", indent, nameWidth, k, valueWidth, hcltext.Quote(values[k]), dim("# "+words.OneLine(provenance[prefix+k])))
	}
}
